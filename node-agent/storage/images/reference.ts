// Image names: [registry[:port]/]path[:tag]. They are stored as users write them, without the "docker.io/library/" that
// Docker Hub's names imply.
import { fieldError } from "#base/errors.ts";
import { familiarName, registryOf } from "#proto/model/image.ts";
import { coded } from "#proto/model/reasons.ts";

const COMPONENT = "[a-z0-9]+(?:(?:\\.|_|__|-+)[a-z0-9]+)*";
const REGISTRY = "[a-zA-Z0-9.-]+(?::[0-9]+)?";
const NAME = new RegExp(`^(?:${REGISTRY}/)?${COMPONENT}(?:/${COMPONENT})*$`);
const TAG = /^\w[\w.-]{0,127}$/;
const DIGEST = /^sha256:[0-9a-f]{64}$/;
const DIGEST_PREFIX = /^(?:[^@]+@)?(?:sha256:)?([0-9a-f]{4,64})$/;

/** Whether `text` is "sha256:" with 64 hexadecimal digits. Such a text is also safe as a file name. */
export const isDigest = (text: string): boolean => DIGEST.test(text);

/**
 * The hexadecimal digits of a digest or of its first 4 or more digits. The digest may follow a name: "web@sha256:…".
 * Undefined for other texts.
 */
export const digestPrefix = (text: string): string | undefined => DIGEST_PREFIX.exec(text)?.[1];

/**
 * Returns a name as it is stored: with its tag, and without "docker.io/library/". Undefined when the name is invalid.
 */
export const storedName = (text: string): string | undefined => {
  const slash = text.lastIndexOf("/");
  const colon = text.indexOf(":", slash + 1);
  const name = colon < 0 ? text : text.slice(0, colon);
  const tag = colon < 0 ? "latest" : text.slice(colon + 1);
  if (name.length > 255 || !NAME.test(name) || !TAG.test(tag)) return undefined;
  return familiarName(text);
};

/** Like `storedName`, but also undefined for a name that looks like a digest. It would hide the image with that digest. */
export const assignableName = (text: string): string | undefined => {
  const name = storedName(text);
  return name === undefined || /^(?:sha256|[0-9a-f]{64}):[^/]*$/.test(name) ? undefined : name;
};

/** Where a registry has an image: "docker.io/library/web" with the tag "1", or with a digest. */
export type RemoteReference = {
  /** The host, such as "docker.io" or "registry.example:5000". */
  readonly registry: string;
  /** As the user wrote it, without tag and digest. */
  readonly repository: string;
  /** Empty if there is a digest, which takes precedence. */
  readonly tag: string;
  readonly digest: string;
};

/** Reads NAME[:TAG][@DIGEST]. Undefined when the name is invalid. */
export const remoteReference = (text: string): RemoteReference | undefined => {
  const at = text.indexOf("@");
  const digest = at < 0 ? "" : text.slice(at + 1);
  const name = storedName(at < 0 ? text : text.slice(0, at));
  if (name === undefined || (at >= 0 && !isDigest(digest))) return undefined;
  const colon = name.lastIndexOf(":");
  const repository = name.slice(0, colon);
  return { registry: registryOf(repository), repository, tag: digest === "" ? name.slice(colon + 1) : "", digest };
};

export const repositoryOf = (name: string): string | undefined => remoteReference(name)?.repository;

/** Like `assignableName`, but throws `invalid` for `field` when the name is invalid. */
export const requireName = (field: string, text: string): string => {
  const name = assignableName(text);
  if (name !== undefined) return name;
  throw fieldError(
    "invalid",
    field,
    coded("invalid_image_name", { name: text }),
    "Write it as [registry/]name[:tag] in lower case, such as localhost/web:1",
  );
};
