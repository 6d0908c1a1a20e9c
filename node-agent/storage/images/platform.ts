// Platforms as images name them: "linux/arm64/v8".
import { fieldError } from "#base/errors.ts";
import { asObject, asString } from "./image-config.ts";

/** With the usual names. `architecture` and `variant` are empty if they are not stated. */
export type ImagePlatform = { readonly os: string; readonly architecture: string; readonly variant: string };

/** Accepts an image whatever its configuration says. */
export const ANY_ARCHITECTURE = "";

/** The architecture of this node, such as "amd64". */
export const nodeArchitecture: string = process.arch === "x64" ? "amd64" : process.arch;

/** Those for which Go, and therefore Docker, builds programs. Others are probably spelling mistakes. */
const KNOWN = new Set(
  "386 amd64 arm arm64 loong64 mips mips64 mips64le mipsle ppc64 ppc64le riscv64 s390x sparc64".split(" "),
);
const ALIASES: Readonly<Record<string, string>> = {
  x86_64: "amd64",
  "x86-64": "amd64",
  aarch64: "arm64",
  i386: "386",
  armhf: "arm",
  armel: "arm",
};

const OTHER_SYSTEMS = new Set(["aix", "darwin", "freebsd", "macos", "netbsd", "openbsd", "solaris", "windows"]);

/** Reads the platform of an index's entry, or of an image's configuration. */
export const platformIn = (value: unknown): ImagePlatform => {
  const field = (name: string): string =>
    asString(asObject(value)[name])
      .slice(0, 32)
      .toLowerCase()
      .replace(/[^\w.-]/g, "");
  const given = field("architecture");
  return {
    os: field("os") || "linux",
    architecture: Object.hasOwn(ALIASES, given) ? ALIASES[given]! : given,
    variant: given === "armel" ? "v6" : field("variant").replace(/^(?=\d)/, "v"),
  };
};

export const platformText = ({ os, architecture, variant }: ImagePlatform): string =>
  [os, architecture, variant].filter(Boolean).join("/");

const DEFAULT_VARIANTS = new Map([
  ["amd64", "v1"],
  ["arm", "v7"],
  ["arm64", "v8"],
]);
/** The 32-bit architectures that 64-bit processors run too. */
const NARROWER = new Map([
  ["amd64", "386"],
  ["arm64", "arm"],
]);

/** The number in a variant: 8.2 for "v8.2". Processors run programs for lower ones. */
const levelOf = ({ architecture, variant }: ImagePlatform): number =>
  Number(/\d+(\.\d)?/.exec(variant || (DEFAULT_VARIANTS.get(architecture) ?? ""))?.[0] ?? 0);

/** Whether processors of an architecture run an image, if their variant allows it. */
export const canRun = (architecture: string, image: ImagePlatform): boolean =>
  architecture === ANY_ARCHITECTURE ||
  (image.os === "linux" && ["", architecture, NARROWER.get(architecture)].includes(image.architecture));

/** Lower is better. Undefined if the image does not fit. */
const rankOf = (
  wanted: ImagePlatform,
  image: ImagePlatform,
): readonly [group: number, distance: number] | undefined => {
  if (!canRun(wanted.architecture, image)) return undefined;
  if (image.architecture === "") return [3, 0];
  const distance = levelOf(wanted) - levelOf(image);
  if (image.architecture !== wanted.architecture) return [2, distance];
  if (distance >= 0) return [0, distance];
  return wanted.variant === "" ? [1, -distance] : undefined;
};

/**
 * Returns the entries of an index that fit a platform. As in containerd, the order is: its variant, lower ones, the 32-bit
 * architecture, no platform. If no variant is wanted, higher ones fit too, after the lower ones.
 */
export const bestFirst = <T extends { readonly platform: ImagePlatform }>(
  entries: readonly T[],
  wanted: ImagePlatform,
): T[] =>
  entries
    .flatMap((entry) => {
      const rank = rankOf(wanted, entry.platform);
      return rank === undefined ? [] : [{ entry, rank }];
    })
    .sort((a, b) => a.rank[0] - b.rank[0] || a.rank[1] - b.rank[1])
    .map(({ entry }) => entry);

/** Returns what is wrong with a platform, in the words of Docker. */
const problemOf = (platform: string, os: string, architecture: string): string | undefined => {
  if (!platform.split("/").every((part) => /^[\w.-]+$/.test(part))) return `"${platform}" is an invalid OS component`;
  if (OTHER_SYSTEMS.has(os)) return `"${platform}": operating system is not supported`;
  if (os !== "linux" || !KNOWN.has(architecture)) return `"${platform}": unknown operating system or architecture`;
  return undefined;
};

/**
 * Throws `not_found` if an image is not for the platform that the user wants. Docker's clients pull it for that platform then.
 * @param config the image's configuration as JSON
 * @returns a warning if the user names no platform, and this node can't run the image
 */
export const checkPlatform = (ref: string, config: string, platform: string): string | undefined => {
  const image = platformIn(JSON.parse(config));
  const wanted = parsePlatform(platform);
  if (platform === "") {
    if (canRun(wanted.architecture, image)) return undefined;
    return `the image ${ref} is for ${platformText(image)}, but this node is ${platformText(wanted)}`;
  }
  // Many configurations lack the variant that their index states.
  if (image.architecture === wanted.architecture && (image.variant === "" || rankOf(wanted, image) !== undefined))
    return undefined;
  throw fieldError(
    "not_found",
    "platform",
    `the image ${ref} on this node is for ${platformText(image)}, not ${platform}`,
    `Pull it with --platform ${platform}`,
  );
};

/**
 * Reads "linux/arm64/v8", "linux" or "arm64". Empty: that of this node. Throws `invalid` for unknown ones and
 * other operating systems.
 */
export const parsePlatform = (platform: string): ImagePlatform => {
  if (platform === "") return platformIn({ architecture: nodeArchitecture });
  const parts = platform.toLowerCase().split("/");
  const isSystem = parts.length > 1 || parts[0] === "linux" || OTHER_SYSTEMS.has(parts[0]!);
  const [os = "", architecture = nodeArchitecture, variant] = isSystem ? parts : ["linux", parts[0]];
  const parsed = platformIn({ os, architecture, variant });
  const problem = problemOf(platform, os, parsed.architecture);
  if (problem === undefined) return parsed;
  throw fieldError("invalid", "platform", problem, "Write it as linux/arm64");
};

export const architectureOf = (platform: string): string => parsePlatform(platform).architecture;
