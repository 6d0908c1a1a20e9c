// One manager's vote on who holds one floating address. It is kept only in memory, and needs no leader.
import type { Clock } from "#base/clock.ts";
import {
  LeaseAnswer_Kind as Answer,
  type LeaseAnswer,
  type LeaseRequest,
  LeaseRequest_Kind as Request,
} from "#proto/gen/floating.ts";
import { LEASE_MS, WAIT_PERIOD_MS } from "#proto/model/floating.ts";
import type { Voting } from "./voting.ts";

/** A free address is offered to one node, and after each such interval to twice as many. */
const OFFER_MS = 100;
/** A node that was silent for this long is probably lost. */
const SILENT_MS = 2.5 * WAIT_PERIOD_MS;

export type GrantorOptions = {
  readonly clock: Clock;
  readonly voting: Voting;
  /** 0 for a healthy node. Nodes with a lower rank are preferred. */
  readonly rankOf: (nodeId: string) => number;
};

export type CandidateStream = {
  receive(request: LeaseRequest): void;
  /** The lease remains, because the node may still rely on it. */
  close(): void;
};

export type Grantor = {
  connect(nodeId: string, send: (answer: LeaseAnswer) => void): CandidateStream;
  /** Must be called when the voters have changed. */
  offerAgain(): void;
};

type Candidate = { readonly nodeId: string; readonly send: (answer: LeaseAnswer) => void; heardAt: number };
type Lease = { readonly nodeId: string; readonly instance: number; readonly round: number; readonly until: number };

export const createGrantor = ({ clock, voting, rankOf }: GrantorOptions): Grantor => {
  const candidates = new Map<string, Candidate>();
  const offered = new Set<Candidate>();
  let lease: Lease | undefined;
  let cancelOffer: (() => void) | undefined;

  const answer = ({ send }: Candidate, kind: Answer, round = 0, shouldYield = false): void =>
    send({ kind, round, shouldYield, raftId: voting.raftId, voters: [...voting.voters()] });

  const isSilent = ({ heardAt }: Candidate): boolean => clock.monotonic() - heardAt > SILENT_MS;

  /** All managers use the same order, so their votes rarely split. The node that had the lease comes last. */
  const nextInLine = (): Candidate[] =>
    [...candidates.values()]
      .filter((candidate) => !offered.has(candidate))
      .map((candidate) => {
        const isLost = isSilent(candidate) || candidate.nodeId === lease?.nodeId;
        return { candidate, rank: isLost ? Number.MAX_SAFE_INTEGER : rankOf(candidate.nodeId) };
      })
      .sort((a, b) => a.rank - b.rank || (a.candidate.nodeId < b.candidate.nodeId ? -1 : 1))
      .map(({ candidate }) => candidate);

  const offer = (): void => {
    const waitMs = Math.max(lease?.until ?? 0, voting.acquiresFrom()) - clock.monotonic();
    if (waitMs > 0) {
      cancelOffer = clock.after(Math.ceil(waitMs), offer);
      return;
    }
    const next = nextInLine().slice(0, offered.size + 1);
    cancelOffer = next.length > 0 ? clock.after(OFFER_MS, offer) : undefined;
    for (const candidate of next) {
      offered.add(candidate);
      answer(candidate, Answer.FREE);
    }
  };

  const offerAgain = (): void => {
    for (const candidate of offered) answer(candidate, Answer.TAKEN);
    offered.clear();
    cancelOffer?.();
    offer();
  };

  const hasBetter = (nodeId: string): boolean => {
    const rank = rankOf(nodeId);
    return rank > 0 && candidates.values().some((other) => !isSilent(other) && rankOf(other.nodeId) < rank);
  };

  const receive = (candidate: Candidate, { kind, instance, round }: LeaseRequest): void => {
    const { nodeId } = candidate;
    const now = clock.monotonic();
    candidate.heardAt = now;
    const own = lease?.nodeId === nodeId && lease.instance === instance ? lease : undefined;
    // A release on a former connection may arrive after a later request.
    if (kind === Request.RELEASE && own && round > own.round) {
      lease = { ...own, until: now };
      offerAgain();
    }
    if (kind !== Request.ACQUIRE && kind !== Request.RENEW) return;
    const from = kind === Request.RENEW ? voting.renewsFrom : voting.acquiresFrom();
    if (now < from || (lease && !own && now < lease.until)) {
      answer(candidate, Answer.TAKEN, round);
      return;
    }
    lease = { nodeId, instance, round: Math.max(round, own?.round ?? 0), until: now + LEASE_MS };
    offerAgain();
    answer(candidate, Answer.GRANTED, round, hasBetter(nodeId));
  };

  return {
    offerAgain,
    connect(nodeId, send) {
      const candidate: Candidate = { nodeId, send, heardAt: clock.monotonic() };
      candidates.set(nodeId, candidate);
      if (cancelOffer === undefined) offer();
      return {
        receive: (request) => receive(candidate, request),
        close() {
          offered.delete(candidate);
          if (candidates.get(nodeId) === candidate) candidates.delete(nodeId);
        },
      };
    },
  };
};
