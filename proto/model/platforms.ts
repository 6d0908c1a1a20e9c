// The platforms on which the tasks of a service may run, as text: "linux/arm64". "any" is an empty part, which matches all nodes.

import type { Platform } from "#proto/gen/types.ts";
import { imageArchitecture } from "./architecture.ts";

/** Returns undefined if the text is malformed. */
export const parsePlatform = (written: string): Platform | undefined => {
  const [, os, architecture] = /^(\w+)\/(\w+)$/.exec(written) ?? [];
  if (os === undefined || architecture === undefined) return undefined;
  return { os: os === "any" ? "" : os, architecture: architecture === "any" ? "" : architecture };
};

export const renderPlatform = ({ os, architecture }: Platform): string => `${os || "any"}/${architecture || "any"}`;

/** Architectures have several names, such as x86_64 and amd64. */
export const isSamePlatform = (a: Platform, b: Platform): boolean =>
  a.os === b.os && imageArchitecture(a.architecture) === imageArchitecture(b.architecture);
