// Builds the same input with tswarm and with BuildKit.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { LocalBuilder } from "#node-agent/build/testing/local-builder.ts";
import { type Image, type Oracle, settingsOf } from "./oracle.ts";

export type Input = {
  readonly dockerfile: string;
  readonly folder: string;
  readonly args: Readonly<Record<string, string>>;
};

export const SECRETS = { token: Buffer.from("open sesame") };

export const imageOf = async (builder: LocalBuilder, digest: string): Promise<Image> => {
  const { config, author } = builder.configurationOf(digest);
  return { files: await builder.filesOf(digest), settings: settingsOf(config, author) };
};

export const differences = (ours: Image, theirs: Image): string[] =>
  (["files", "settings"] as const).flatMap((part) =>
    Object.keys({ ...ours[part], ...theirs[part] })
      .filter((name) => !isDeepStrictEqual(ours[part][name], theirs[part][name]))
      .map((name) => `${name}: ${JSON.stringify(ours[part][name])}, and not ${JSON.stringify(theirs[part][name])}`),
  );

const lastLine = (error: Error): string =>
  error.message
    .trim()
    .split("\n")
    .findLast((line) => /^ERROR/.test(line)) ?? error.message;

/** Those of buildx. */
export const flagsFor = ({ dir }: LocalBuilder, args: Input["args"]): string[] => {
  writeFileSync(join(dir, "token"), SECRETS.token);
  return [...Object.entries(args).map((pair) => `--build-arg=${pair.join("=")}`), `--secret=id=token,src=${dir}/token`];
};

/** Returns how the images differ. `isRefused`: by both. */
export const compare = async (builder: LocalBuilder, oracle: Oracle, { dockerfile, folder, args }: Input) => {
  const [ours, theirs] = await Promise.all([
    builder
      .build(dockerfile, { folder, args, secrets: SECRETS })
      .then(({ digest }) => imageOf(builder, digest), lastLine),
    oracle.build(dockerfile, folder, flagsFor(builder, args)).catch(lastLine),
  ]);
  if (typeof ours !== "string" && typeof theirs !== "string")
    return { isRefused: false, found: differences(ours, theirs) };
  if (typeof ours === typeof theirs) return { isRefused: true, found: [] };
  return {
    isRefused: false,
    found: [typeof ours === "string" ? `only tswarm fails: ${ours}` : `only BuildKit fails: ${theirs}`],
  };
};
