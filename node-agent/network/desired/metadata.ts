// Chooses the containers that may connect to a cloud's metadata service. Pure.
import type { MetadataServices } from "#net/model/host-networks.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { METADATA_ADDRESSES, namedAddresses } from "#specs/policy/metadata.ts";
import { policyOfTask } from "./policy-of-task.ts";

export const metadataServices = (view: Pick<View, "tasks" | "workloads">): MetadataServices => {
  const named = view.tasks.values().map((task) => [task.id, namedAddresses(policyOfTask(view, task))] as const);
  return { addresses: METADATA_ADDRESSES, openTo: Object.fromEntries(named.filter(([, own]) => own.length > 0)) };
};
