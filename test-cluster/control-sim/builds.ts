// The socket of a simulated agent. It only builds images.
import { type BuildStart, NodeLocalDefinition } from "#proto/gen/node.ts";
import { addService, type Handlers } from "#proto/rpc/server.ts";
import { collectMethods, type Listener } from "#test-cluster/control-sim/grpc.ts";
import { digestOfBuild, type SimImages } from "#test-cluster/control-sim/images.ts";

const BUILD_MS = 500;

type Builder = {
  readonly images: SimImages;
  wait(ms: number): Promise<unknown>;
  /** Resolves when the managers know the images, or can't be told in time. */
  report(): Promise<void>;
};

export const serveBuilds = ({ images, wait, report }: Builder): Listener["methods"] => {
  const handlers: Partial<Handlers<NodeLocalDefinition>> = {
    async *buildImage(inputs) {
      let start: BuildStart | undefined;
      for await (const { input } of inputs) if (input?.$case === "start") start = input.value;
      await wait(BUILD_MS);
      const digest = digestOfBuild(start!.dockerfileText);
      images.add(digest, start!.names);
      await report();
      yield { output: { $case: "image", value: digest } };
    },
    reportImages: async () => ({}),
  };
  const methods: Listener["methods"] = new Map();
  addService(collectMethods(methods), NodeLocalDefinition, handlers as Handlers<NodeLocalDefinition>);
  return methods;
};
