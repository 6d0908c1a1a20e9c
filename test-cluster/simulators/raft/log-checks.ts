// Checks properties of all members' logs together, from outside the code under test (Ongaro's dissertation, figure
// 3.2): at most one leader per term, log matching and leader completeness. In addition, a restarted member must still
// have everything that it promised to others.
import type { Core } from "#control-plane/store/log/raft-algorithm/core.ts";
import type { Entry, Message } from "#control-plane/store/log/raft-algorithm/types.ts";
import { checksum } from "#test-cluster/simulators/raft/checksum.ts";
import type { MemberInstance } from "#test-cluster/simulators/raft/member.ts";

export type Violate = (property: string, detail: string) => void;

type KnownEntry = { readonly term: number; readonly previousTerm: number; readonly sum: number };
/** `inTerm` is the term of the member that was first seen to treat the entry as committed. */
type CommittedEntry = { readonly term: number; readonly inTerm: number; readonly sum: number; readonly by: string };

/** What a member has promised to other members since its first start. */
type Promises = {
  term: number;
  readonly votes: Map<number, number>;
  /** The last applied index. Entries are on disk before they are applied (`Ready.committed`). */
  applied: number;
  /** The last accepted entry in the newest term in which the member accepted any. */
  ack: { readonly term: number; readonly index: number; readonly entryTerm: number } | null;
};

const sumOf = (entry: Entry): number => checksum(entry.data, entry.type === "conf" ? 1 : 0);

export class LogChecks {
  commits = 0;
  elections = 0;
  #violate: Violate;
  #leaders = new Map<number, string>();
  /** The entries seen at each index, one for each term. */
  #entries: KnownEntry[][] = [];
  #committed: (CommittedEntry | undefined)[] = [];
  #promises = new Map<number, Promises>();

  #coreOf: (raftId: number) => Core | undefined;

  /** `coreOf` returns the core of the running member. */
  constructor(violate: Violate, coreOf: (raftId: number) => Core | undefined) {
    this.#violate = violate;
    this.#coreOf = coreOf;
  }

  /** Call this when a member has read its disk and created its core. */
  started(instance: MemberInstance, core: Core): void {
    this.#checkPromises(instance, core);
    instance.seenTerm = core.term;
    const { log } = core;
    for (const entry of core.config.restart.entries) this.#recordEntry(instance, entry, log.term(entry.index - 1));
    // All new entries pass through `append`.
    const append = log.append.bind(log);
    log.append = (entries) => {
      append(entries);
      for (const entry of entries) this.#recordEntry(instance, entry, log.term(entry.index - 1));
    };
  }

  #recordEntry(instance: MemberInstance, entry: Entry, previousTerm: number | undefined): void {
    const { index, term } = entry;
    const there = (this.#entries[index] ??= []);
    const known = there.find((e) => e.term === term);
    const sum = sumOf(entry);
    if (known === undefined) {
      if (previousTerm !== undefined) there.push({ term, previousTerm, sum });
    } else if (known.sum !== sum || (previousTerm ?? known.previousTerm) !== known.previousTerm) {
      this.#violate(
        "log matching",
        `${instance.name} has a different entry ${index}:${term}, or a different term before it (${previousTerm})`,
      );
    }
  }

  /** Call this after each event of a member. */
  check(instance: MemberInstance, core: Core): void {
    if (core.term < instance.seenTerm)
      this.#violate("monotonic term", `${instance.name}: ${instance.seenTerm} to ${core.term}`);
    instance.seenTerm = core.term;
    if (core.role === "leader") this.#checkLeader(instance, core);
    if (core.log.committed !== instance.seenCommit) this.#checkCommits(instance, core);
    if (core.log.applied <= instance.seenApplied) return;
    instance.seenApplied = core.log.applied;
    const promises = this.#promisesOf(instance);
    promises.applied = Math.max(promises.applied, core.log.applied);
  }

  #checkLeader(instance: MemberInstance, core: Core): void {
    const { log, term } = core;
    if (instance.leading !== term) {
      instance.leading = term;
      instance.seenMatches.clear();
      instance.seenLast = 0;
      this.#checkNewLeader(instance, core);
    }
    if (log.lastIndex < instance.seenLast) {
      this.#violate(
        "a leader only appends",
        `the last index of ${instance.name}, leader of term ${term}, went from ${instance.seenLast} to ${log.lastIndex}`,
      );
    }
    instance.seenLast = log.lastIndex;
    if (log.committed > instance.seenCommit && instance.leading === term && log.term(log.committed) !== term) {
      this.#violate(
        "a leader counts only entries of its own term",
        `${instance.name}, leader of term ${term}, committed entry ${log.committed} of term ${log.term(log.committed)}`,
      );
    }
    for (const [id, { match }] of core.progress) {
      if (instance.seenMatches.get(id) === match) continue;
      const other = this.#coreOf(id);
      // A member in a later term may have replaced what it accepted in this one.
      if (id === core.id || match === 0 || other?.term !== term) continue;
      instance.seenMatches.set(id, match);
      const theirs = other.log.term(match);
      const own = log.term(match);
      if (own === theirs || match < log.firstIndex - 1 || (theirs === undefined && match < other.log.firstIndex))
        continue;
      this.#violate(
        "the leader's match index is correct",
        `${instance.name}, leader of term ${term}, expects member ${id} to have entry ${match}:${own}, but its term there is ${theirs}`,
      );
    }
  }

  #checkNewLeader(instance: MemberInstance, core: Core): void {
    this.elections++;
    const other = this.#leaders.get(core.term);
    if (other !== undefined)
      this.#violate("election safety", `${other} and ${instance.name} both lead term ${core.term}`);
    this.#leaders.set(core.term, instance.name);
    for (let index = Math.max(core.log.firstIndex - 1, 1); index < this.#committed.length; index++) {
      const committed = this.#committed[index];
      const own = core.log.term(index);
      // A candidate that was paused may still win an older term, but can't commit anything in it.
      if (committed === undefined || committed.inTerm >= core.term || own === committed.term) continue;
      const has = own === undefined ? "lacks it" : `has an entry of term ${own} there`;
      this.#violate(
        "leader completeness",
        `entry ${index}:${committed.term} was committed at ${committed.by}; leader ${instance.name} of term ${core.term} ${has}`,
      );
    }
  }

  #checkCommits(instance: MemberInstance, core: Core): void {
    const { log } = core;
    if (log.committed < instance.seenCommit) {
      this.#violate("monotonic commit", `${instance.name}: from ${instance.seenCommit} to ${log.committed}`);
    }
    for (let index = Math.max(instance.seenCommit + 1, log.firstIndex); index <= log.committed; index++) {
      const entry = log.at(index)!;
      const committed = this.#committed[index];
      const sum = sumOf(entry);
      if (committed === undefined) {
        this.#committed[index] = { term: entry.term, inTerm: core.term, sum, by: instance.name };
        this.commits++;
      } else if (committed.term !== entry.term || committed.sum !== sum) {
        const both = `${committed.term} at ${committed.by}, ${entry.term} at ${instance.name}`;
        this.#violate("one committed entry per index", `${index}: terms ${both}`);
      }
    }
    instance.seenCommit = log.committed;
  }

  /** Call this for each message that a member sends. Votes and accepted appends are promises. */
  sent(instance: MemberInstance, m: Message): void {
    const core = instance.core!;
    if (m.kind === "vote") this.#recordVote(instance, m.term, m.from);
    if (m.kind === "vote-response" && !m.reject) this.#recordVote(instance, m.term, m.to);
    if (m.kind !== "append-response" || m.reject) return;
    const promises = this.#promisesOf(instance);
    promises.term = Math.max(promises.term, m.term);
    const entryTerm = core.log.term(m.index);
    // An answer of an earlier term may refer to entries that a new leader has replaced since.
    if (m.term !== core.term || entryTerm === undefined) return;
    if (promises.ack?.term === m.term && promises.ack.index > m.index) return;
    promises.ack = { term: m.term, index: m.index, entryTerm };
  }

  #recordVote(instance: MemberInstance, term: number, candidate: number): void {
    const promises = this.#promisesOf(instance);
    promises.term = Math.max(promises.term, term);
    const before = promises.votes.get(term);
    promises.votes.set(term, candidate);
    if (before !== undefined && before !== candidate) {
      this.#violate("one vote per term", `${instance.name} voted for both ${before} and ${candidate} in term ${term}`);
    }
  }

  #promisesOf(instance: MemberInstance): Promises {
    const id = instance.member.raftId;
    let promises = this.#promises.get(id);
    if (promises === undefined)
      this.#promises.set(id, (promises = { term: 0, votes: new Map(), applied: 0, ack: null }));
    return promises;
  }

  #checkPromises(instance: MemberInstance, core: Core): void {
    const promises = this.#promisesOf(instance);
    const lost = (what: string) => this.#violate("promises survive a crash", `${instance.name} ${what}`);
    if (core.term < promises.term)
      lost(`restarted in term ${core.term}, but had sent messages in term ${promises.term}`);
    const vote = promises.votes.get(core.term);
    if (vote !== undefined && core.vote !== vote)
      lost(`voted for ${vote} in term ${core.term}, but restarted with a vote for ${core.vote}`);
    this.#checkApplied(core, promises.applied, lost);
    const { ack } = promises;
    if (ack === null || ack.term !== core.term || ack.index < core.log.firstIndex) return;
    const own = core.log.term(ack.index);
    if (own !== ack.entryTerm)
      lost(`accepted entry ${ack.index}:${ack.entryTerm}, but restarted with term ${own} there`);
  }

  #checkApplied(core: Core, applied: number, lost: (what: string) => void): void {
    if (applied < core.log.firstIndex) return;
    const own = core.log.term(applied);
    const was = this.#committed[applied]?.term;
    if (was !== undefined && own !== was) lost(`applied entry ${applied}:${was}, but restarted with term ${own} there`);
  }
}
