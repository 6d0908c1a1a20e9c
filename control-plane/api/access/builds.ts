// Limits the calls about the node of the manager to which a user is connected. A deployer may build images there.
import { type Issue, issueOf } from "#base/errors.ts";
import { canonicalName, imagesOn } from "#control-plane/state/node-images.ts";
import type { PlannedBuild } from "#proto/gen/control.ts";
import { type BuildStart, InfoResponse, type NodeLocalDefinition } from "#proto/gen/node.ts";
import { ServiceSpec } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { usedImages, withoutDigest } from "#proto/model/used-images.ts";
import { withStart } from "#proto/rpc/inputs.ts";
import { refuseIssues } from "./admit.ts";
import { needsGrant, needsRole } from "./refusal.ts";
import { type Asking, type Limits, requireStack } from "./rules.ts";
import { settingIssues } from "./settings.ts";

const overlapIssue = ({ scope }: Pick<Asking, "scope">, name: string): Issue | undefined => {
  const overlap = scope.overlapOf(name);
  if (overlap === undefined) return undefined;
  const { own, other } = overlap;
  const rest = canonicalName(name).slice(own.length + 1);
  const free = [`${own}_${rest}`, `${own}-${rest.replace(/[_-]+(?=.*:)/g, ".")}`].find((one) => scope.ownsImage(one));
  const reason = `user ${scope.name} may not build ${name}, because that name also fits the stacks ${other} of others`;
  return issueOf("image", reason, `Give the image another name${free ? `, such as localhost/${free}` : ""}`);
};

/** A build takes the name from the image that others may use. So a grant does not allow to build it. */
const nameIssues = ({ scope, state }: Asking, name: string): Issue[] => {
  const own = scope.user.spec!.stacks[0]!.replaceAll("*", "1").toLowerCase();
  if (!scope.ownsImage(name)) {
    const remedy = `Its images begin with one of its stacks, as ${own}-web does. Check the name of the stack, and leave out \`image\` in the stack file`;
    return [overlapIssue({ scope }, name) ?? issueOf("image", `user ${scope.name} may not build ${name}`, remedy)];
  }
  const isSame = (image: string): boolean => canonicalName(withoutDigest(image)) === canonicalName(name);
  const other = Iterator.from(state.all("service"))
    .filter((service) => !scope.hasStack(stackOf(service)))
    .find(({ spec }) => usedImages(spec!.task!.container!).some(({ image }) => isSame(image)));
  if (other === undefined) return [];
  const reason = `user ${scope.name} may not build ${name}, because service ${objectName(other)} of others runs it`;
  return [issueOf("image", reason, "Use another name or tag")];
};

const networkIssues = ({ scope }: Asking, network: string): Issue[] => {
  if (network === "" || network === "none" || (network === "host" && scope.grants("network").includes(network)))
    return [];
  const what = `build on the network ${network}`;
  const { reason, remedy } = network === "host" ? needsGrant(scope, what, "network", network) : needsRole(scope, what);
  return [issueOf("network", reason, remedy)];
};

export const buildIssues = (asking: Asking, { names, network, ulimits }: PlannedBuild): Issue[] => {
  const spec = ServiceSpec.fromPartial({ task: { container: { ulimits } } });
  return [
    ...names.flatMap((name) => nameIssues(asking, name)),
    ...networkIssues(asking, network),
    ...settingIssues("ServiceSpec", spec, { scope: asking.scope, name: "", stack: "" }),
  ];
};

const limitBuild = (asking: Asking, start: BuildStart): BuildStart => {
  const { scope, state } = asking;
  if (start.stack) requireStack(asking, start.stack);
  refuseIssues("The build", buildIssues(asking, start));
  const names = state
    .managers()
    .flatMap((node) => imagesOn(state, node).flatMap((image) => image.names))
    .concat([...state.all("tag")].map(({ id }) => id));
  const images = [...scope.grants("image"), ...new Set(names.filter((name) => scope.ownsImage(name)))];
  return { ...start, limits: { userId: scope.user.id, userName: scope.name, images } };
};

export const ON_NODE = {
  async info(request, next) {
    const { nodeId, clusterId, role, state, advertiseAddr, managerAddrs, version, description } = await next(request);
    const { hostname, os, arch, kernel } = description!;
    const about = { nodeId, clusterId, role, state, advertiseAddr, managerAddrs, version };
    return InfoResponse.fromPartial({ ...about, description: { hostname, os, arch, kernel } });
  },
  // tsctl then sends the user's own login.
  getRegistryAuth: async () => ({ items: [] }),
  async *buildImage(inputs, next, asking) {
    yield* next(await withStart(inputs, "start", "a build", (start) => limitBuild(asking, start)));
  },
} satisfies Limits<NodeLocalDefinition>;
