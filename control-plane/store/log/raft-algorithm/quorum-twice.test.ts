// Compares the computation of majorities with a naive version that lists all majorities and checks each of them. Covers
// all sets of up to five members, and random larger ones.
import { expect } from "chai";
import * as fc from "fast-check";
import { TswarmError } from "#base/errors.ts";
import { repetitions } from "#base/testing/repetitions.ts";
import {
  changedConf,
  decodeConfChange,
  emptyConf,
  encodeConfChange,
} from "#control-plane/store/log/raft-algorithm/conf-change.ts";
import {
  committedIndex,
  quorumActive,
  type VoteResult,
  voteResult,
} from "#control-plane/store/log/raft-algorithm/quorum.ts";
import type { ConfChange, ConfState } from "#control-plane/store/log/raft-algorithm/types.ts";

const subsets = <T>(set: readonly T[]): T[][] =>
  set.reduce<T[][]>((all, member) => all.concat(all.map((subset) => [...subset, member])), [[]]);
/** All subsets that have more members than they leave out. */
const majorities = <T>(voters: readonly T[]): T[][] =>
  subsets(voters).filter((subset) => subset.length > voters.length - subset.length);

const naiveCommitted = (voters: readonly number[], matchOf: (id: number) => number): number => {
  for (let index = 20; index > 0; index--)
    if (majorities(voters).some((majority) => majority.every((id) => matchOf(id) >= index))) return index;
  return 0;
};
const naiveVote = (voters: readonly number[], votes: ReadonlyMap<number, boolean>): VoteResult => {
  const lists = majorities(voters);
  if (lists.some((majority) => majority.every((id) => votes.get(id) === true))) return "won";
  // The election can still be won if all remaining voters grant their vote.
  return lists.some((majority) => majority.every((id) => votes.get(id) !== false)) ? "pending" : "lost";
};
const naiveActive = (voters: readonly number[], active: (id: number) => boolean): boolean =>
  majorities(voters).some((majority) => majority.every(active));

/** All lists of the given length with elements of `values`. */
const product = <T>(values: readonly T[], length: number): T[][] =>
  length === 0 ? [[]] : product(values, length - 1).flatMap((list) => values.map((value) => [...list, value]));
const ids = (size: number): number[] => Array.from({ length: size }, (_, i) => i + 1);
/** Ids that must not count, because they are not voters. */
const nonVoters = [98, 99];

const check = (
  voters: readonly number[],
  matches: readonly number[],
  votes: readonly (boolean | undefined)[],
): void => {
  const matchOf = (id: number) => (nonVoters.includes(id) ? 20 : matches[voters.indexOf(id)]!);
  expect(committedIndex(voters, matchOf), `of [${matches}]`).to.equal(naiveCommitted(voters, matchOf));
  for (const other of [true, false]) {
    const given = new Map(voters.flatMap((id, i) => (votes[i] === undefined ? [] : [[id, votes[i]] as const])));
    for (const id of nonVoters) given.set(id, other);
    expect(voteResult(voters, given), `${voters.length} voters, [${votes}]`).to.equal(naiveVote(voters, given));
  }
  const active = (id: number) => votes[voters.indexOf(id)] === true || nonVoters.includes(id);
  expect(quorumActive(voters, active)).to.equal(voters.length > 0 && naiveActive(voters, active));
};

describe("quorum, compared with a naive version", () => {
  for (const size of [1, 2, 3, 4, 5])
    it(`agrees for all indexes and votes of ${size} voters`, () => {
      for (const matches of product([0, 1, 2, 3], size)) check(ids(size), matches, []);
      for (const votes of product([true, false, undefined], size)) check(ids(size), ids(size), votes);
    });

  it("commits nothing, elects nobody and is not active without voters", () => {
    expect(committedIndex([], () => 9)).to.equal(0);
    expect(voteResult([], new Map([[1, true]]))).to.equal("lost");
    expect(quorumActive([], () => true)).to.equal(false);
  });

  it("agrees for random sets of up to nine voters", async () => {
    const vote = fc.constantFrom(true, false, undefined);
    const sets = fc
      .uniqueArray(fc.integer({ min: 1, max: 90 }), { minLength: 1, maxLength: 9 })
      .chain((voters) =>
        fc.tuple(
          fc.constant(voters),
          fc.array(fc.nat(20), { minLength: voters.length, maxLength: voters.length }),
          fc.array(vote, { minLength: voters.length, maxLength: voters.length }),
        ),
      );
    await fc.assert(
      fc.property(sets, ([voters, matches, votes]) => check(voters, matches, votes)),
      { numRuns: repetitions(150) },
    );
  });
});

const changes = fc.array(
  fc.record({
    kind: fc.constantFrom<ConfChange["kind"]>("add-voter", "add-learner", "remove", "update"),
    id: fc.integer({ min: 1, max: 7 }),
    context: fc.constant(new Uint8Array([1, 2])),
  }),
  { maxLength: 30 },
);
const sorted = (list: readonly number[]) => [...new Set(list)].sort((a, b) => a - b);

describe("membership changes in any sequence", () => {
  it("result in sorted lists without overlap, and never reuse a removed id", async () => {
    await fc.assert(
      fc.property(changes, (sequence) => {
        let conf: ConfState = emptyConf;
        const removed = new Set<number>();
        for (const change of sequence) {
          conf = changedConf(conf, change);
          if (change.kind === "remove") removed.add(change.id);
          for (const list of [conf.voters, conf.learners, conf.removed]) expect(list).to.deep.equal(sorted(list));
          const all = [...conf.voters, ...conf.learners, ...conf.removed];
          expect(sorted(all)).to.have.length(all.length);
          expect(new Set(conf.removed)).to.deep.equal(removed);
        }
      }),
    );
  });

  it("leave each majority before a change a member in common with each majority after it", async () => {
    await fc.assert(
      fc.property(changes, (sequence) => {
        let conf: ConfState = emptyConf;
        for (const change of sequence) {
          const before = conf;
          conf = changedConf(conf, change);
          if (before.voters.length === 0 || conf.voters.length === 0) continue;
          for (const old of majorities(before.voters))
            for (const next of majorities(conf.voters))
              expect(
                old.some((id) => next.includes(id)),
                `[${before.voters}] then [${conf.voters}]`,
              ).to.equal(true);
        }
      }),
      { numRuns: repetitions(50) },
    );
  });

  it("have the same effect when applied twice or after encoding and decoding", async () => {
    await fc.assert(
      fc.property(changes, (sequence) => {
        let conf: ConfState = emptyConf;
        for (const change of sequence) {
          const copy = decodeConfChange(encodeConfChange(change));
          expect(copy).to.deep.equal(change);
          conf = changedConf(conf, change);
          expect(changedConf(conf, copy)).to.deep.equal(conf);
        }
      }),
    );
  });

  it("are refused without a valid member id", () => {
    for (const id of [0, -1, 1.5, Number.NaN, Number.POSITIVE_INFINITY, 2 ** 60]) {
      const bytes = encodeConfChange({ kind: "remove", id, context: new Uint8Array() });
      expect(() => decodeConfChange(bytes), String(id)).to.throw(TswarmError, "no valid member id");
    }
  });
});
