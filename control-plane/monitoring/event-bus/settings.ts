// What the leader needs to connect to the event bus: the cluster's settings with the contents of the secret and the config
// that they name.
import { fieldError } from "#base/errors.ts";
import type { FileKind, ReadTx } from "#control-plane/state/types.ts";

export type BusSettings = {
  readonly servers: readonly string[];
  /** A credentials file of NATS, "user:password" or a token. */
  readonly credentials: string | undefined;
  /** PEM. */
  readonly ca: string | undefined;
};

const contentOf = (state: ReadTx, kind: FileKind, name: string): string | undefined => {
  if (name === "") return undefined;
  const file = state.fileByName(kind, name);
  if (file === undefined)
    throw fieldError(
      "not_found",
      "event bus",
      `there is no ${kind} ${name}`,
      `Create it with \`tsctl ${kind} create\``,
    );
  return Buffer.from(file.spec!.data).toString().trim();
};

/** Undefined if the cluster has no event bus. Throws `not_found` if the secret or the config doesn't exist. */
export const busSettings = (state: ReadTx): BusSettings | undefined => {
  const bus = state.cluster()?.spec?.eventBus;
  if (bus === undefined || bus.servers.length === 0) return undefined;
  return {
    servers: bus.servers,
    credentials: contentOf(state, "secret", bus.credentials),
    ca: contentOf(state, "config", bus.ca),
  };
};
