// The calls of users that must leave an event although no change of the state names them: they build, reach data, change the
// volumes or images of a node, or return the cluster's keys.
import type {
  AddReceiverRequest,
  AttachStart,
  DiskRequest,
  FilesStart,
  KillContainerRequest,
  RemoveStackDataRequest,
  RestoreVolumeRequest,
  RunInServiceRequest,
} from "#proto/gen/control.ts";
import type { BuildStart, RemoveImageRequest, TagImageRequest } from "#proto/gen/node.ts";
import { withStart } from "#proto/rpc/inputs.ts";

type Audited = {
  readonly action: "build" | "access" | "change";
  /** The case of a stream's first message. */
  readonly first?: string;
  /** Undefined if this request needs no event. */
  readonly reason: (request: never) => string | undefined;
};

const access = (reason: Audited["reason"], first?: string): Audited => ({
  action: "access",
  reason,
  ...(first && { first }),
});
const change = (reason: Audited["reason"]): Audited => ({ action: "change", reason });

/** The event comes before the handler refuses such a name. */
const withoutLogin = (name: string): string => name.replace(/^.*@(?!sha256:)/s, "");

const AUDITED: Readonly<Record<string, Audited>> = {
  buildImage: { action: "build", first: "start", reason: ({ names }: BuildStart) => names.join(", ") },
  attach: access(({ ref }: AttachStart) => `attach to ${ref}`, "attach"),
  tunnel: access((ref: string) => `forward ports to ${ref}`, "start"),
  files: access(
    ({ ref, volume, request }: FilesStart) => `${request?.$case} files of ${volume ? `volume ${volume}` : ref}`,
    "start",
  ),
  getJoinTokens: access(() => "the join tokens"),
  getUnlockKey: access(() => "the unlock key"),
  backup: access(() => "a backup of the cluster"),
  createVolume: change(({ name }: { name: string }) => `create volume ${name}`),
  acceptVolumeLoss: change(({ name }: { name: string }) => `end the loss of volume ${name}`),
  removeVolume: change(({ name }: { name: string }) => `remove volume ${name}`),
  removeStackData: change(
    ({ name, volumes, images }: RemoveStackDataRequest) =>
      `remove the ${[volumes && "volumes", images && "images"].filter(Boolean).join(" and ")} of stack ${name}`,
  ),
  cancelBackups: change(({ volume }: { volume: string }) => `cancel the backup of ${volume}`),
  startBackups: change(({ volumes }: { volumes: string[] }) => `back up ${volumes.join(", ") || "everything"}`),
  restoreVolume: change(({ name, snapshot, cancel }: RestoreVolumeRequest) =>
    cancel ? `cancel the restore of volume ${name}` : `restore volume ${name} from snapshot ${snapshot}`,
  ),
  // Further arguments may be passwords.
  runInService: change(
    ({ service, entrypoint, args }: RunInServiceRequest) =>
      `run ${(entrypoint || args[0])?.split(/\s/, 1)[0] ?? "a container"} with the settings of ${service}`,
  ),
  killContainer: change(({ ref, signal }: KillContainerRequest) => `send ${signal || "SIGKILL"} to ${ref}`),
  addVpnClient: change(({ name }: { name: string }) => `add VPN client ${name}`),
  addReceiver: change(({ spec }: AddReceiverRequest) => `add receiver ${spec?.name}`),
  removeReceiver: change(({ name }: { name: string }) => `remove receiver ${name}`),
  silenceAlerts: change(({ forMs }: { forMs: number }) => (forMs > 0 ? "silence alerts" : "end a silence of alerts")),
  loadImage: change(() => "load images"),
  importImage: change(() => "import an image"),
  pullImage: change(({ image }: { image: string }) => `pull image ${withoutLogin(image)}`),
  tagImage: change(({ source, target }: TagImageRequest) => `tag image ${source} as ${target}`),
  removeImage: change(({ ref }: RemoveImageRequest) => `remove image ${ref}`),
  login: change(({ registry }: { registry: string }) => `log in to ${withoutLogin(registry)}`),
  logout: change(({ registry }: { registry: string }) => `log out of ${withoutLogin(registry)}`),
  disk: change(({ prune }: DiskRequest) => prune && "prune the disks of nodes"),
};

/** `status`, `describe` and `net why` choose their probes and traces themselves, so a refusal says nothing about the user. */
export const isRefusalRecorded = (method: string): boolean => method !== "probe" && method !== "trace";

export type CallEvent = { readonly action: string; readonly reason: string };

/** Returns the event of a call, if it has one, and the request, of which a stream has been read once. */
export const eventOfCall = async (method: string, request: unknown): Promise<[unknown, CallEvent | undefined]> => {
  if (!Object.hasOwn(AUDITED, method)) return [request, undefined];
  const { action, first, reason: reasonOf } = AUDITED[method]!;
  let event: CallEvent | undefined;
  const read = (start: never): never => {
    const reason = reasonOf(start);
    event = reason === undefined ? undefined : { action, reason };
    return start;
  };
  const input = first ? await withStart(request as AsyncIterable<never>, first, method, read) : read(request as never);
  return [input, event];
};
