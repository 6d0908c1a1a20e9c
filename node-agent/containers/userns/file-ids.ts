// The agent sees the files of a running container with the ids of the node. Archives have those of the container. `firstId` is the
// id of the node for its root, which is 0 without a user namespace.
import { checkMappedIds } from "#specs/container/user-namespace.ts";
import { rangeOf } from "./ranges.ts";

const NOBODY = 65534;

export const idInContainer = (id: number, firstId: number): number =>
  firstId === 0 || rangeOf(id) === firstId ? id - firstId : NOBODY;

/** Throws `invalid` for the file `name` if the container does not have the id. */
export const idOnNode = (name: string, id: number, firstId: number): number => {
  if (firstId > 0) checkMappedIds(name, [id]);
  return firstId + id;
};

/** Revision 3 of the attribute security.capability is revision 2, followed by the id of root (linux/capability.h). */
const REVISION_AT = 3;
const ROOT_AT = 20;

export const capabilityInContainer = (value: Uint8Array, firstId: number): Buffer => {
  const copy = Buffer.from(value);
  if (copy.length !== ROOT_AT + 4 || copy.readUInt32LE(ROOT_AT) !== firstId) return copy;
  copy[REVISION_AT] = 2;
  return copy.subarray(0, ROOT_AT);
};

export const capabilityOnNode = (value: Uint8Array, firstId: number): Buffer => {
  if (firstId === 0) return Buffer.from(value);
  const copy = Buffer.concat([value], ROOT_AT + 4);
  copy[REVISION_AT] = 3;
  copy.writeUInt32LE(idOnNode("capability", copy.readUInt32LE(ROOT_AT), firstId), ROOT_AT);
  return copy;
};
