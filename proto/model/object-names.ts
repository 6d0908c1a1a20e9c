// The names that users give to services, networks and nodes, in one place: they are optional fields of optional messages.

import { isSameName } from "#base/text/same-name.ts";
import type { Network, Node, Service, SharedFile, Task } from "#proto/gen/types.ts";

type Spec = { readonly annotations?: { readonly name: string } | undefined };

/** The name in the spec of a service, network or node. Empty if there is none. */
export const specName = (spec: Spec | undefined): string => spec?.annotations?.name ?? "";

/** The name of a service or network for texts and columns, or its id if it has no name. */
export const objectName = ({ id, spec }: { readonly id: string; readonly spec?: Spec | undefined }): string =>
  specName(spec) || id;

/** The name of a node for texts and columns: the one that users gave it, or its hostname, or its id. */
export const nodeName = (node: {
  readonly id: string;
  readonly spec?: Spec | undefined;
  readonly description?: { readonly hostname: string } | undefined;
}): string => specName(node.spec) || node.description?.hostname || node.id;

/** Docker's label for the name of the stack to which an object belongs. */
export const STACK_LABEL = "com.docker.stack.namespace";

/** Empty if the object belongs to no stack. */
export const stackOf = ({ spec }: Service | Network | SharedFile): string =>
  spec?.annotations?.labels[STACK_LABEL] ?? "";

/** Like `nodeName`, for a node that may have been removed. */
export const nodeNameOr = (node: Node | undefined, id: string): string => (node === undefined ? id : nodeName(node));

/** Lists show this many characters of an id. */
const SHORT_ID = 12;

/**
 * Whether the value of a filter means this object. A part of an id must be as long as in lists, because a name such as "db"
 * is the beginning of many ids. Unlike a reference, a filter may name an object that is gone, or does not exist yet.
 */
export const isNameOrId = (value: string, name: string, id: string): boolean =>
  value !== "" && (isSameName(name, value) || id === value || (value.length >= SHORT_ID && id.startsWith(value)));

// The labels that Docker Compose gives a container.
export const COMPOSE_PROJECT_LABEL = "com.docker.compose.project";
export const COMPOSE_SERVICE_LABEL = "com.docker.compose.service";
export const COMPOSE_DEPENDS_ON_LABEL = "com.docker.compose.depends_on";

/** A project of Docker Compose counts as a stack. */
export const stackOfContainer = ({ stack, spec }: Pick<Task, "stack" | "spec">): string =>
  stack || (spec?.container?.labels[COMPOSE_PROJECT_LABEL] ?? "");
