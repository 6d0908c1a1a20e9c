// Follows which values of secrets are retired. A rotation or removal retires all former values at once. A deployment retires the
// former value of a service only when that service is stable with the new one.
import type { State } from "#control-plane/state/types.ts";
import type { Service, SharedFile, TaskSpec } from "#proto/gen/types.ts";
import { ROTATED, type Shop } from "#test-cluster/simulators/operators/shop.ts";

type Value = {
  readonly secret: string;
  retiredAt: number;
  /** By the id of a service, when it has become stable with another value. */
  readonly leftAt: Map<string, number>;
};

const NEVER = Number.POSITIVE_INFINITY;

export class SecretValues {
  readonly #time: { readonly now: number };
  readonly #state: State;
  readonly #shop: Shop;
  /** By the id of a version, also after its removal. */
  readonly #contents = new Map<string, string>();
  readonly #values = new Map<string, Value>();
  /** By the id of a service, the value with which it is stable. */
  readonly #stable = new Map<string, string>();

  constructor(time: { readonly now: number }, state: State, shop: Shop) {
    this.#time = time;
    this.#state = state;
    this.#shop = shop;
  }

  passwordOf(spec: TaskSpec | undefined): string | undefined {
    return this.#contents.get(spec!.container!.secrets[0]?.id ?? "");
  }

  /** Infinite if the service may have the value. */
  retiredAt(content: string, serviceId: string): number {
    const value = this.#values.get(content);
    return Math.min(value?.retiredAt ?? NEVER, value?.leftAt.get(serviceId) ?? NEVER);
  }

  fileChanged({ id, spec }: SharedFile): void {
    const secret = spec!.annotations!.name;
    const content = String(spec!.data);
    const isNew = !this.#values.has(content);
    const isRemoved = this.#state.fileByName("secret", secret) === undefined;
    const isRotation = isNew && content.startsWith(ROTATED);
    if (isRotation) this.#noteLeaked();
    if (isRemoved || isRotation)
      for (const value of this.#values.values())
        if (value.secret === secret) value.retiredAt = Math.min(value.retiredAt, this.#time.now);
    if (isNew) this.#values.set(content, { secret, retiredAt: NEVER, leftAt: new Map() });
    if (!this.#contents.has(id)) this.#contents.set(id, content);
  }

  /** A stack file may bring a value back, unless it is only left over there after a rotation. No rollback may. */
  serviceChanged({ id, spec }: Service): void {
    const content = this.passwordOf(spec!.task);
    if (content === undefined || this.#shop.leaked.has(content)) return;
    if (!this.#shop.commands.activeSince().some(({ password }) => password === content)) return;
    const value = this.#values.get(content)!;
    value.retiredAt = NEVER;
    value.leftAt.delete(id);
  }

  setStable(serviceId: string, content: string): void {
    const former = this.#stable.get(serviceId) ?? content;
    if (former !== content) this.#values.get(former)!.leftAt.set(serviceId, this.#time.now);
    this.#stable.set(serviceId, content);
  }

  #noteLeaked(): void {
    for (const content of this.#values.keys()) this.#shop.olderThanRotation.add(content);
    for (const [id, content] of this.#stable)
      if (this.#state.get("service", id)?.pendingDelete === false) this.#shop.leaked.add(content);
  }
}
