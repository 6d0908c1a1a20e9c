// The form of the rows in methods.ts, and what several of them need.
import { attempt } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import type { Network, Service, SharedFile, Task } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import type { Role } from "#proto/model/user.ts";
import type { RpcDefinition } from "#proto/rpc/definition.ts";
import type { Handlers } from "#proto/rpc/server.ts";
import { needsStack, needsVolume, refusal } from "./refusal.ts";
import type { Scope } from "./scope.ts";
import type { View } from "./view.ts";

/** The call of a viewer or deployer. */
export type Asking = {
  readonly state: State;
  readonly scope: Scope;
  readonly view: View;
  readonly isDeployer: boolean;
  /** Whether an earlier attempt of this change was applied. */
  readonly isRepeated: boolean;
};

/** Calls the method as root would, with a request that was checked. The writes of deployers still pass admit.ts. */
type Next<H> = H extends (request: infer R, context: never) => infer Answer ? (request: R) => Answer : never;

export type Limit<H> = H extends (request: infer R, context: never) => infer Answer
  ? (request: R, next: Next<H>, asking: Asking) => Answer
  : never;

/** The least role that may call a method. Admins need no limit. "manager": no user may call it. */
export type Row<H> = "admin" | "manager" | readonly [role: Exclude<Role, "admin">, limit: Limit<H>];

export type Rows<D extends RpcDefinition> = { readonly [M in keyof Handlers<D>]: Row<Handlers<D>[M]> };
export type Limits<D extends RpcDefinition> = { readonly [M in keyof Handlers<D>]?: Limit<Handlers<D>[M]> };

type Found = Service | Network | SharedFile | Task;

const describe = (found: Found): readonly [name: string, stack: string] =>
  "desiredState" in found ? [found.name, found.stack] : [objectName(found), stackOf(found)];

/**
 * Resolves a reference among the objects that the user sees. Callers pass on the id, so that the handler finds no other object.
 * Throws `forbidden` for the whole name or id of another object, and otherwise the errors of `find`.
 */
export const resolveOwn = <T extends Found>(
  { view, scope, state }: Asking,
  kind: string,
  ref: string,
  find: (state: ReadTx) => T,
): T => {
  try {
    return find(view.state);
  } catch (error) {
    const other = TswarmError.from(error).code === "not_found" ? attempt(() => find(state)) : undefined;
    if (other === undefined || (other.id !== ref && other.id.startsWith(ref))) throw error;
    const [name, stack] = describe(other);
    if (other.id !== ref && !ref.toLowerCase().startsWith(name.toLowerCase().split(".", 1)[0]!)) throw error;
    const own = kind === "service or task" ? ("desiredState" in other ? "task" : "service") : kind;
    throw refusal(own, needsStack(scope, `${own} ${ref}`, stack));
  }
};

/** The id for a removal. The object of a repeated one is gone, and the handler only returns the earlier result. */
export const idToRemove = (asking: Asking, kind: string, ref: string, find: (state: ReadTx) => Found): string =>
  asking.isRepeated ? "" : resolveOwn(asking, kind, ref, find).id;

export const requireStack = ({ scope }: Asking, stack: string): void => {
  if (!scope.hasStack(stack)) throw refusal("stack", needsStack(scope, `stack ${stack}`, stack));
};

export const requireVolume = ({ scope }: Asking, name: string): void => {
  if (name.includes("*") || !scope.ownsVolume(name)) throw refusal("volume", needsVolume(scope, name));
};
