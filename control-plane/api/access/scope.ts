// What belongs to a user: the objects of its stacks, and the names that only these stacks can have.

import { nameKey } from "#base/text/same-name.ts";
import { matchesWildcard } from "#base/text/wildcard.ts";
import { having } from "#control-plane/operations/images/images.ts";
import { taggedAs } from "#control-plane/operations/tags/read.ts";
import { canonicalName, imagesOn } from "#control-plane/state/node-images.ts";
import { volumeKey, volumesBy, volumesOfNode } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Mount, User } from "#proto/gen/types.ts";
import { formerName } from "#proto/model/backup.ts";
import { STACK_LABEL, stackOf } from "#proto/model/object-names.ts";
import { usedImages, withoutDigest } from "#proto/model/used-images.ts";
import { hasRole, userName } from "#proto/model/user.ts";
import { type GrantKind, isGrantedImage } from "#specs/grants.ts";
import { splitName } from "#specs/image-filters.ts";
import { peerOf } from "#specs/policy/peer.ts";

const addTo = (map: Map<string, Set<string>>, key: string, value: string): void =>
  void map.set(key, (map.get(key) ?? new Set()).add(value));

/** "a_b_c" has "a_b" and "a". */
const prefixesOf = (name: string, separators: RegExp): string[] =>
  [...name.matchAll(separators)].map(({ index }) => name.slice(0, index)).reverse();

const repositoryOf = (image: string): string => splitName(canonicalName(withoutDigest(image))).repository;

/** It reads the state only when a question needs it, and remembers the answers. So each check needs a new one. */
export class Scope {
  /** Decides who owns a name. A transaction must not make its own claims true. */
  readonly committed: ReadTx;
  /** Has the objects that specs refer to. */
  readonly state: ReadTx;
  readonly user: User;
  readonly name: string;
  /** An admin, or a viewer of the whole cluster. */
  readonly seesAll: boolean;
  readonly #isOwn = new Map<string, boolean>();
  #stacks: ReadonlySet<string> | undefined;
  #volumes: ReadonlyMap<string, ReadonlySet<string>> | undefined;
  #images: ReadonlyMap<string, ReadonlySet<string>> | undefined;
  #withOptions: readonly string[] | undefined;
  #labels: ReadonlySet<string> | undefined;

  constructor(committed: ReadTx, user: User, state = committed) {
    this.committed = committed;
    this.state = state;
    this.user = user;
    this.name = userName(user);
    this.seesAll = user.spec?.role !== "deployer" && hasRole(user, "viewer") && user.spec!.stacks.length === 0;
  }

  /** @param stack empty for an object that belongs to none */
  hasStack(stack: string): boolean {
    let isOwn = this.#isOwn.get(stack);
    if (isOwn === undefined) {
      isOwn = this.seesAll || (stack !== "" && this.#patterns.some((pattern) => matchesWildcard(pattern, stack)));
      this.#isOwn.set(stack, isOwn);
    }
    return isOwn;
  }

  grants(kind: GrantKind): string[] {
    return (this.user.spec?.grants ?? []).filter((grant) => grant.kind === kind).map(({ value }) => value);
  }

  isGranted(kind: GrantKind, value: string): boolean {
    return this.grants(kind).some((pattern) => matchesWildcard(pattern, value));
  }

  /** For the name of a new service, network, secret or config. */
  ownsName(name: string): boolean {
    return this.#owns(name, /_/g);
  }

  /** @param name it may have `*` in place of templates */
  ownsVolume(name: string): boolean {
    if (this.seesAll) return true;
    const names = name.includes("*") ? this.#volumesOfStacks().filter((other) => matchesWildcard(name, other)) : [];
    const fixed = name.split("*", 1)[0]!;
    const couldBeOfOthers = (stack: string): boolean =>
      prefixesOf(formerName(name), /_/g).some((prefix) => prefix.includes("*") && matchesWildcard(prefix, stack));
    const owns = (start: string, whole: string): boolean =>
      this.#owns(formerName(start), /_/g, this.#stacksWith(whole) ?? this.#stacksWith(formerName(whole)));
    return (
      owns(fixed, name) &&
      names.every((other) => owns(other, other)) &&
      (fixed === name || ![...this.#otherStacks()].some(couldBeOfOthers))
    );
  }

  /** The volumes with this name that have driver options, or are about to get them. @param name as for `ownsVolume` */
  volumesWithOptions(name: string): string[] {
    this.#withOptions ??= [
      ...volumesBy(this.committed, volumeKey.withOptions).map((volume) => volume.name),
      ...this.#volumeMounts().flatMap(({ source, driverOpts }) => (Object.keys(driverOpts).length > 0 ? source : [])),
    ];
    return this.#withOptions.filter((other) => matchesWildcard(name, other));
  }

  /** Whether it has a name such as those that `stack deploy --build` gives: STACK-SERVICE. */
  ownsImage(image: string): boolean {
    const repository = repositoryOf(image);
    return !repository.includes("/") && this.#owns(repository, /[_-]/g, this.#imageStacks().get(repository));
  }

  /** If an image begins with one of the user's stacks: that stack, and the stack or pattern of others that has a longer part of it. */
  overlapOf(image: string): { readonly own: string; readonly other: string } | undefined {
    const prefixes = prefixesOf(repositoryOf(image), /[_-]/g);
    const own = this.#ownPrefix(prefixes);
    const other = own && this.#rivalOf(prefixes, own);
    return own && other ? { own, other } : undefined;
  }

  /** Whether it may come from the nodes, or from a registry with the credentials of the nodes. */
  mayUseImage(image: string): boolean {
    const [name = "", digest] = image.split("@");
    if (!isGrantedImage(this.grants("image"), name) && !this.ownsImage(name)) return false;
    // The nodes find an image by its digest, whatever its name is.
    return digest === undefined || having(this.committed, `@${digest}`).length === 0 || this.#hasDigest(name, digest);
  }

  /** Whether a rule of a policy outside of the user's stacks names this label. For viewers, all policies count. @param label KEY=VALUE */
  isTrustedLabel(label: string): boolean {
    this.#labels ??= this.#policyLabels((stack) => this.user.spec?.role !== "deployer" || !this.hasStack(stack));
    return this.#labels.has(label);
  }

  get #patterns(): readonly string[] {
    return this.user.spec?.stacks ?? [];
  }

  #hasDigest(name: string, digest: string): boolean {
    const repository = repositoryOf(name);
    if (taggedAs(this.committed, name, digest) !== undefined) return true;
    return having(this.committed, `@${digest}`).some((node) =>
      imagesOn(this.committed, node, digest).some(
        (image) => image.names.length === 0 || image.names.some((other) => repositoryOf(other) === repository),
      ),
    );
  }

  /**
   * A name such as shop_x_db fits the stacks shop and shop_x. It belongs to the longest of them that has it. If none has it, it
   * belongs to the longest one that exists, or that a deployer could create.
   * @param holders the stacks that have something with this name
   */
  #owns(name: string, separators: RegExp, holders: ReadonlySet<string> = new Set()): boolean {
    const prefixes = prefixesOf(name, separators);
    const holder = prefixes.flatMap((prefix) => [...holders].filter((stack) => nameKey(stack) === nameKey(prefix)))[0];
    if (holder !== undefined) return this.hasStack(holder);
    if ([...holders].some((stack) => !this.hasStack(stack))) return false;
    const own = this.#ownPrefix(prefixes);
    return own !== undefined && this.#rivalOf(prefixes, own) === undefined;
  }

  #ownPrefix(prefixes: readonly string[]): string | undefined {
    // The names of images are in lower case.
    const isOwn = (prefix: string): boolean =>
      this.#patterns.some((pattern) => matchesWildcard(nameKey(pattern), nameKey(prefix)));
    return prefixes.find(isOwn);
  }

  #rivalOf(prefixes: readonly string[], own: string): string | undefined {
    const longer = prefixes.slice(0, prefixes.indexOf(own)).map(nameKey);
    if (longer.length === 0) return undefined;
    // Somebody whose pattern includes the user's own stack can't lose anything to it.
    const others = [...this.#otherStacks()].map(nameKey).filter((other) => !matchesWildcard(other, nameKey(own)));
    return others.find((other) => longer.some((prefix) => matchesWildcard(other, prefix)));
  }

  /** The stacks that exist, and the patterns of other deployers. */
  #otherStacks(): ReadonlySet<string> {
    const state = this.committed;
    this.#stacks ??= new Set([
      ...[...state.all("service"), ...state.all("network")].map(stackOf).filter((stack) => !this.hasStack(stack)),
      ...[...state.all("user")].flatMap(({ id, spec }) =>
        id !== this.user.id && spec?.role === "deployer" ? spec.stacks.filter((stack) => !this.hasStack(stack)) : [],
      ),
    ]);
    return this.#stacks;
  }

  #volumeMounts(): Mount[] {
    const mounts = [...this.committed.all("service")].flatMap(({ spec }) => spec?.task?.container?.mounts ?? []);
    return mounts.filter(({ type }) => type === "volume" || type === "");
  }

  #volumesOfStacks(): string[] {
    const all = [...this.committed.all("node")].flatMap((node) => volumesOfNode(this.committed, node));
    return [...all.flatMap(({ name, stack }) => (stack === "" ? [] : name)), ...this.#mountingStacks().keys()];
  }

  /** The stacks that have created a volume with this name, or are about to. */
  #stacksWith(volume: string): ReadonlySet<string> | undefined {
    const created = volumesBy(this.committed, volumeKey.name(volume)).flatMap(({ stack }) => stack || []);
    const stacks = new Set([...created, ...(this.#mountingStacks().get(volume) ?? [])]);
    return stacks.size === 0 ? undefined : stacks;
  }

  #mountingStacks(): ReadonlyMap<string, ReadonlySet<string>> {
    if (this.#volumes !== undefined) return this.#volumes;
    const stacks = new Map<string, Set<string>>();
    for (const { source, labels } of this.#volumeMounts())
      if (labels[STACK_LABEL]) addTo(stacks, source, labels[STACK_LABEL]);
    this.#volumes = stacks;
    return stacks;
  }

  #imageStacks(): ReadonlyMap<string, ReadonlySet<string>> {
    if (this.#images !== undefined) return this.#images;
    const stacks = new Map<string, Set<string>>();
    for (const service of this.committed.all("service"))
      for (const { image } of usedImages(service.spec!.task!.container!))
        addTo(stacks, repositoryOf(image), stackOf(service));
    this.#images = stacks;
    return stacks;
  }

  #policyLabels(isCounted: (stack: string) => boolean): ReadonlySet<string> {
    const state = this.committed;
    const policies = [
      ...[...state.all("service")]
        .filter((service) => isCounted(stackOf(service)))
        .map(({ spec }) => spec?.task?.policy),
      ...state.tasksOfService("").flatMap(({ stack, spec }) => (isCounted(stack) ? spec?.policy : undefined)),
    ];
    const rules = policies.flatMap((policy) => [
      ...(policy?.allowFrom?.rules ?? []),
      ...(policy?.allowTo?.rules ?? []),
    ]);
    const peers = rules.map(({ peer }) => peerOf(peer));
    return new Set(peers.flatMap((peer) => (peer.kind === "label" ? `${peer.key}=${peer.value}` : [])));
  }
}
