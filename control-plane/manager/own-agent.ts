// Passes the calls of users about this node on to its agent, such as builds. Only root can open the agent's socket.
import type { Client } from "@grpc/grpc-js";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import { createClient, type RpcOptions } from "#proto/rpc/client.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";

/** The user's next call goes to the leader, which must then know the image. */
const CHANGES_IMAGES: readonly string[] = [
  "buildImage",
  "loadImage",
  "importImage",
  "tagImage",
  "pullImage",
  "removeImage",
];

type Method = (request: unknown, options: RpcOptions) => unknown;

/** @param channel called for each call, so that a manager without users never connects */
export const ownAgentHandlers = (channel: () => Client): Handlers<NodeLocalDefinition> => {
  const entries = Object.entries(NodeLocalDefinition.methods).map(([name, { responseStream }]) => {
    const agent = () => createClient(NodeLocalDefinition, channel());
    const call = (request: unknown, { signal, user }: RpcContext): unknown =>
      (agent() as unknown as Readonly<Record<string, Method>>)[name]!(request, { signal, user });
    const report = async ({ signal }: RpcContext): Promise<void> => {
      if (CHANGES_IMAGES.includes(name)) await agent().reportImages({}, { signal });
    };
    const answer = async (request: unknown, context: RpcContext): Promise<unknown> => {
      const response = await call(request, context);
      await report(context);
      return response;
    };
    const stream = async function* (request: unknown, context: RpcContext): AsyncGenerator<unknown> {
      yield* call(request, context) as AsyncIterable<unknown>;
      await report(context);
    };
    return [name, responseStream ? stream : answer];
  });
  return Object.fromEntries(entries);
};
