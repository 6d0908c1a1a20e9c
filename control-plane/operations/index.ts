export { connectNetwork, disconnectNetwork } from "#control-plane/operations/container/connections.ts";
export {
  removeContainer,
  restartContainer,
  startContainer,
  stopContainer,
  updateContainer,
} from "#control-plane/operations/container/container-runs.ts";
export { runContainer } from "#control-plane/operations/container/containers.ts";
export {
  closeCluster,
  initCluster,
  openCluster,
  rotateTokens,
  rotateUnlockKey,
  updateCluster,
} from "./cluster/cluster.ts";
export { selectFiles, selectNetworks, selectNodes, selectServices, selectTasks } from "./filters.ts";
export { withRegistryAuth } from "./images/registry-auth.ts";
export { beginRekey } from "./networks/encryption.ts";
export { createNetwork, pruneNetworks, removeNetwork, updateNetwork, viewNetwork } from "./networks/networks.ts";
export { beginCaRotation, endCaRotation, listNodes, nodesToRenew } from "./nodes/ca-rotation.ts";
export { claimAddress } from "./nodes/node-claims.ts";
export {
  applyNodeSession,
  applyTaskStatuses,
  expireRegistration,
  joinNode,
  recordCertificate,
  registerNode,
  removeNode,
  setNodeState,
  updateNode,
} from "./nodes/nodes.ts";
export {
  existingCluster,
  resolveNetwork,
  resolveNode,
  resolveService,
  resolveTask,
  resolveWriter,
} from "./references.ts";
export { createFile, removeFile, resolveFile, updateFile, usersOf, withoutData } from "./secrets/files.ts";
export { rotateFile } from "./secrets/rotate-file.ts";
export { discardWarnings } from "./services/cgroup-features.ts";
export { beginMoves, rebalance } from "./services/rebalance.ts";
export { createService, removeService, serviceWarnings, updateService } from "./services/services.ts";
export { rollBackStack } from "./stacks/roll-back-stack.ts";
export { deployStack, removeStack } from "./stacks/stacks.ts";
