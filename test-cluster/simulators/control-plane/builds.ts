// The socket of a simulated agent. It only builds images, whose names the real code records.

import { namingCalls } from "#node-agent/api/naming-calls.ts";
import type { Builder } from "#node-agent/build/build-image.ts";
import type { BuildNetworks } from "#node-agent/build/build-network.ts";
import type { TagReports } from "#node-agent/storage/images/reports/tag-reports.ts";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import { firstInput } from "#proto/rpc/inputs.ts";
import { addService, type Handlers } from "#proto/rpc/server.ts";
import { collectMethods, type Listener } from "#test-cluster/simulators/control-plane/grpc.ts";
import { digestOfBuild, type SimImages } from "#test-cluster/simulators/control-plane/images.ts";

const BUILD_MS = 500;

type Parts = {
  readonly tags: TagReports;
  readonly images: SimImages;
  wait(ms: number): Promise<unknown>;
  /** Resolves when the managers know the images, or can't be told in time. */
  report(): Promise<void>;
};

export const serveBuilds = ({ images, tags, wait, report }: Parts): Listener["methods"] => {
  const builder: Pick<Builder, "build"> = {
    async *build(inputs) {
      const [start] = await firstInput(inputs, "start", "a build");
      await wait(BUILD_MS);
      const digest = digestOfBuild(start.dockerfileText);
      images.add(digest, start.names);
      await report();
      yield { output: { $case: "image", value: digest } };
    },
  };
  const handlers: Partial<Handlers<NodeLocalDefinition>> = {
    ...namingCalls({ images: images.asStore(), builder: builder as Builder, tags }, {} as BuildNetworks),
    reportImages: async () => ({}),
  };
  const methods: Listener["methods"] = new Map();
  addService(collectMethods(methods), NodeLocalDefinition, handlers as Handlers<NodeLocalDefinition>);
  return methods;
};
