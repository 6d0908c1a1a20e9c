// What 0.1.0 has stored on both managers and agents. Only for their migrations.

import { BinaryReader } from "@bufbuild/protobuf/wire";
import type { ErrorInfo } from "#base/coded-text.ts";
import { IngressAddress, type Network, type TaskStatus } from "#proto/gen/types.ts";

/** The formats of that release, so they stay as they are when a message is reworded. The named groups are the arguments. */
const STATUS_FORMATS: Readonly<Record<string, RegExp>> = {
  out_of_memory: /^task: out of memory \(exit (?<exitCode>\d+)\)$/,
  program_not_found:
    /^(?:failed to create container|container can't be created): executable file `(?<program>.*)` not found/,
  unknown_user: /^user: the image has no user "(?<name>.*)"\. Use a name of/,
  unknown_group: /^(?:user|groups): the image has no group "(?<name>.*)"\. Use a name of/,
};

export const infoOfEarlierStatus = (error = ""): ErrorInfo | undefined => {
  if (error === "") return undefined;
  for (const [code, format] of Object.entries(STATUS_FORMATS)) {
    const found = format.exec(error);
    if (found !== null) return { code, args: { ...found.groups } };
  }
  return undefined;
};

/** Finds the codes of a status that has only texts. */
export const withCodes = (status: TaskStatus): TaskStatus => ({
  ...status,
  errorInfo: status.errorInfo ?? infoOfEarlierStatus(status.error),
  restartInfo: status.restartInfo ?? infoOfEarlierStatus(status.restartReason),
});

/** Field 7, length-delimited, which `Network` no longer has. It lists the nodes' addresses in the ingress network. */
export const ADDRESS_LIST_TAG = (7 << 3) | 2;

export const addressesListedIn = ({ _unknownFields }: Network): { nodeId: string; ipv4: string; ipv6: string }[] =>
  (_unknownFields?.[ADDRESS_LIST_TAG] ?? []).map((entry) => {
    // An entry has the same fields, except that the first one is the id of the node.
    const { networkId: nodeId, ipv4, ipv6 } = IngressAddress.decode(new BinaryReader(entry).bytes());
    return { nodeId, ipv4, ipv6 };
  });
