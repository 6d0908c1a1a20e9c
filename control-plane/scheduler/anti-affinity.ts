// Anti-affinity (`--avoid`): two tasks never share a node if the spec of one of them names the service of the other. The specs
// of the tasks decide, and not those of their services. So an update that adds the rule, and then can't proceed, keeps no task
// from being restarted where it was.

import { isSameName, nameKey } from "#base/text/same-name.ts";
import type { Task } from "#proto/gen/types.ts";
import { avoidedBy } from "#proto/model/task.ts";

export type Tenant = Pick<Task, "serviceName" | "spec">;

export const avoids = ({ spec }: Tenant, { serviceName }: Tenant): boolean =>
  avoidedBy(spec).some((name) => isSameName(name, serviceName));

/** Two services that must stay apart. `avoider` is the one with the rule. */
export type Conflict = { readonly avoider: string; readonly avoided: string };

/** The services that have tasks on one node. */
export class Tenants {
  readonly #names = new Set<string>();
  /** The name of a service here, by the key of a name that it avoids. */
  readonly #avoiders = new Map<string, string>();

  add({ serviceName, spec }: Tenant): void {
    this.#names.add(serviceName);
    for (const name of avoidedBy(spec)) this.#avoiders.set(nameKey(name), serviceName);
  }

  /** What keeps such a task off the node, if anything does. */
  conflictWith(task: Tenant): Conflict | undefined {
    const { serviceName, spec } = task;
    const avoider = this.#avoiders.size === 0 ? undefined : this.#avoiders.get(nameKey(serviceName));
    if (avoider !== undefined) return { avoider, avoided: serviceName };
    const avoided = avoidedBy(spec).find((name) => this.#names.values().some((here) => isSameName(here, name)));
    return avoided === undefined ? undefined : { avoider: serviceName, avoided };
  }
}
