import type { RpcClient, RpcOptions } from "#proto/rpc/client.ts";
import type { RpcDefinition } from "#proto/rpc/definition.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";

const contextOf = ({ signal = new AbortController().signal }: RpcOptions): RpcContext => ({
  peer: undefined,
  address: "",
  signal,
  reset() {},
});

type Handler = (request: unknown, context: RpcContext) => unknown;

/** A client for handlers in this process. The messages are not copied, so they must not be changed. */
export const callInProcess = <D extends RpcDefinition>(handlers: Handlers<D>): RpcClient<D> =>
  Object.fromEntries(
    Object.entries(handlers as Readonly<Record<string, Handler>>).map(([name, handler]) => [
      name,
      (request: unknown, options: RpcOptions = {}) => handler(request, contextOf(options)),
    ]),
  ) as unknown as RpcClient<D>;
