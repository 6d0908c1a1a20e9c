// Bundles the processes and threads of a node.
import { type BuildOptions, build } from "esbuild";
import { lazyBuiltins, lazyPackages } from "./lazy-imports.ts";

type Options = Omit<BuildOptions, "entryPoints"> & {
  readonly entryPoints: Readonly<Record<string, string>> & { readonly x509: string };
  readonly external: string[];
};

export const bundleNode = async ({ entryPoints: { x509, ...others }, ...options }: Options): Promise<void> => {
  const plugins = [lazyBuiltins, lazyPackages("croner", "ip-num", "ws")];
  // grpc-js needs the loader only for its services channelz and ORCA, which no node serves.
  const external = [...options.external, "@grpc/proto-loader"];
  await build({ ...options, plugins, entryPoints: others, external });
  // Init and join wait for this thread. Its library has hundreds of files, and esbuild can drop unused ones of its ES modules.
  await build({ ...options, plugins, entryPoints: { x509 }, external: [], mainFields: ["module", "main"] });
};
