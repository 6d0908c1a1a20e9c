export { connectNetwork, disconnectNetwork } from "#control-plane/operations/container/connections.ts";
export {
  removeContainer,
  restartContainer,
  startContainer,
  stopContainer,
  updateContainer,
} from "#control-plane/operations/container/container-runs.ts";
export { containerWarnings } from "#control-plane/operations/container/container-warnings.ts";
export { runContainer } from "#control-plane/operations/container/containers.ts";
export { beginCaRotation, endCaRotation, listNodes, nodesToRenew } from "./ca-rotation.ts";
export { discardWarnings } from "./cgroup-features.ts";
export {
  closeCluster,
  initCluster,
  openCluster,
  rotateTokens,
  rotateUnlockKey,
  updateCluster,
} from "./cluster.ts";
export { checkNodeVersion } from "./cluster-version.ts";
export { beginRekey } from "./encryption.ts";
export { createFile, removeFile, resolveFile, updateFile, usersOf, withoutData } from "./files.ts";
export { selectFiles, selectNetworks, selectNodes, selectServices, selectTasks } from "./filters.ts";
export { createNetwork, pruneNetworks, removeNetwork, updateNetwork, viewNetwork } from "./networks.ts";
export { claimAddress } from "./node-claims.ts";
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
} from "./nodes.ts";
export { beginMoves, rebalance } from "./rebalance.ts";
export {
  existingCluster,
  resolveNetwork,
  resolveNode,
  resolveService,
  resolveTask,
  resolveWriter,
} from "./references.ts";
export { withRegistryAuth } from "./registry-auth.ts";
export { rollBackStack } from "./roll-back-stack.ts";
export { rotateFile } from "./rotate-file.ts";
export { createService, removeService, serviceWarnings, updateService } from "./services.ts";
export { deployStack, removeStack } from "./stacks.ts";
export { createViewer, removeViewer } from "./viewers.ts";
