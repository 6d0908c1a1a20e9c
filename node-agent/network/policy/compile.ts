// Compiles the policies on one network to the content of the kernel's maps. What has not changed is taken from the last
// result, and stays the same object. Pure.
import { sameData } from "#base/same-data.ts";
import type { Identity, Rule } from "#net/policy/types.ts";
import type { Workload } from "#proto/gen/policy.ts";
import { prefixesOf } from "./consent.ts";
import { type Classes, classOfTask, fixedClasses, type PeerClass, type Surroundings } from "./identities.ts";
import { type PrefixFinder, prefixFinder } from "./prefixes.ts";
import { generalRules, rulesForPeer, type Subject } from "./rules.ts";

export type NetworkInput = Omit<Surroundings, "cidrs"> & {
  /** By the identity of their links. */
  readonly subjects: ReadonlyMap<Identity, Subject>;
  /** By the addresses of tasks, as prefixes. */
  readonly owners: ReadonlyMap<string, Workload>;
};

export type SubjectRules = {
  readonly subject: Subject;
  readonly general: readonly Rule[];
  readonly byPeer: ReadonlyMap<Identity, readonly Rule[]>;
  readonly all: readonly Rule[];
};

type Fixed = { readonly from: Surroundings; readonly cidrsAround: PrefixFinder; readonly classes: Classes };

export type Compiled = {
  /** By prefix. */
  readonly addresses: ReadonlyMap<string, PeerClass>;
  readonly subjects: ReadonlyMap<Identity, SubjectRules>;
  readonly peers: ReadonlyMap<Identity, PeerClass>;
  readonly fixed: Fixed;
  readonly owners: NetworkInput["owners"];
};

const reuse = <T>(before: T | undefined, now: T): T => (sameData(before, now) ? before! : now);

const fixedOf = (
  { subnets, gateways, proxies = [], nodes, subjects }: NetworkInput,
  last: Fixed | undefined,
): Fixed => {
  const cidrs = [...new Set(subjects.values().flatMap(({ workload }) => prefixesOf(workload)))];
  const from = { subnets, gateways, proxies, nodes, cidrs };
  if (last !== undefined && sameData(last.from, from)) return last;
  const cidrsAround = prefixFinder(cidrs);
  return { from, cidrsAround, classes: fixedClasses(from, cidrsAround) };
};

type Classified = Pick<Compiled, "addresses" | "peers">;

const classify = ({ owners }: NetworkInput, fixed: Fixed, last: Compiled | undefined): Classified => {
  if (last?.fixed === fixed && last.owners === owners) return last;
  const addresses = new Map(fixed.classes);
  for (const [address, workload] of owners) {
    const known = last?.fixed === fixed ? last.addresses.get(address) : undefined;
    const isCurrent = known?.party?.kind === "workload" && known.party.workload === workload;
    addresses.set(address, isCurrent ? known : classOfTask(workload, address, fixed.cidrsAround));
  }
  const peers = new Map<Identity, PeerClass>();
  for (const peer of addresses.values()) peers.set(peer.identity, peer);
  return { addresses, peers };
};

export const compileNetwork = (input: NetworkInput, last?: Compiled): Compiled => {
  const fixed = fixedOf(input, last?.fixed);
  const { addresses, peers } = classify(input, fixed, last);
  const changed = new Set(peers.values().filter((peer) => !sameData(last?.peers.get(peer.identity), peer)));

  const compileSubject = (subject: Subject, before: SubjectRules | undefined): SubjectRules => {
    const known = sameData(before?.subject, subject) ? before : undefined;
    if (known !== undefined && changed.size === 0 && known.byPeer.size === peers.size) return known;
    const byPeer = new Map<Identity, readonly Rule[]>();
    for (const [identity, peer] of peers) {
      const rules = before?.byPeer.get(identity);
      byPeer.set(identity, known && !changed.has(peer) ? rules! : reuse(rules, rulesForPeer(subject, peer)));
    }
    const general = known?.general ?? reuse(before?.general, generalRules(subject.workload));
    return { subject, general, byPeer, all: reuse(before?.all, [general, ...byPeer.values()].flat()) };
  };

  const subjects = new Map<Identity, SubjectRules>();
  for (const [own, subject] of input.subjects) subjects.set(own, compileSubject(subject, last?.subjects.get(own)));
  return { addresses, subjects, peers, fixed, owners: input.owners };
};
