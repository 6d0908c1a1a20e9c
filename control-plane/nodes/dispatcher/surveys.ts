// Tells a silent agent from a lost host: lets other nodes probe the host and the tasks of each node that is about to be down, and
// again in each heartbeat period until it returns or is gone (docs/design/lost-nodes.md). It lasts for one leadership.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { heartbeatPeriodMs, MISSED_PERIODS } from "#control-plane/nodes/dispatcher/heartbeats.ts";
import { streamProbes } from "#control-plane/nodes/dispatcher/probe.ts";
import { ProbePlan, TIMEOUT_MS } from "#control-plane/nodes/dispatcher/survey-probes.ts";
import { agreed, type Evidence, Tally } from "#control-plane/nodes/dispatcher/survey-tally.ts";
import type { Surveyed } from "#control-plane/operations/nodes/nodes.ts";
import type { State } from "#control-plane/state/types.ts";
import { TaskState } from "#proto/gen/types.ts";
import { isGone, isLost, isSilent } from "#proto/model/node.ts";
import { createdAt, isLive, observed } from "#proto/model/task.ts";

/** The senders of each attempt, by their turn. Further attempts are made only for nodes with missing answers. */
const ATTEMPTS: readonly (readonly number[])[] = [[0], [1, 2, 3], [4, 5, 6]];
/** A sender has this long for its results. */
const ATTEMPT_MS = TIMEOUT_MS + 1_000;
/** The limit for the tasks and nodes that are probed at the same time. */
const MOST_SUBJECTS = 500;
/** A node that was not heard for this many periods has missed a heartbeat. */
const QUIET_PERIODS = 1.25;

export type SurveyOptions = {
  readonly state: State;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly broker: Pick<Broker, "open">;
  readonly sessions: ReadonlyMap<string, unknown>;
  /** Undefined if the node is down. */
  readonly silenceOf: (nodeId: string) => number | undefined;
  /** Called when the verdict about a node that is down differs from the stored one. */
  readonly onChange: (nodeId: string, found: Surveyed | undefined) => void;
};

/** When the leader has last had contact with a node (ms). */
export type Contact = {
  readonly heardAt: number;
  /** It was sent nothing after this time. Undefined while it has a session. */
  readonly toldAt?: number | undefined;
};

type Survey = Contact & {
  readonly nodeId: string;
  /** The latest rounds, as many as a node may miss heartbeats. So a short gap changes no verdict. */
  rounds: Evidence[];
  staleTasks: string[];
  cancel?: () => void;
};

export class Surveys {
  readonly #options: SurveyOptions;
  readonly #surveys = new Map<string, Survey>();
  readonly #due = new Set<Survey>();
  #subjects = 0;
  #isPlanned = false;
  /** A silent node is unreachable unless its host is known to answer. */
  #mostAre = { silent: false, unreachable: false };

  constructor(options: SurveyOptions) {
    this.#options = options;
    for (const { id, status } of [...options.state.all("node")].filter(isSilent)) {
      const { hostAnswers, silentTasks, staleTasks, heardAt } = status!.silence!;
      this.#add({ nodeId: id, heardAt, staleTasks, rounds: hostAnswers ? [{ hostAnswers, silentTasks }] : [] }, true);
    }
  }

  begin(nodeId: string, contact: Contact): void {
    this.end(nodeId);
    this.#add({ nodeId, ...contact, rounds: [], staleTasks: [] }, false);
  }

  /** Must be called when the node is heard. */
  end(nodeId: string): void {
    const survey = this.#surveys.get(nodeId);
    if (survey === undefined) return;
    survey.cancel?.();
    this.#due.delete(survey);
    this.#surveys.delete(nodeId);
  }

  /** Undefined if the node is gone. Without evidence it is not, because nobody may be able to probe it. */
  verdictOf(nodeId: string): Surveyed | undefined {
    const survey = this.#surveys.get(nodeId);
    if (survey === undefined) return undefined;
    const { heardAt, staleTasks, rounds, toldAt = Number.POSITIVE_INFINITY } = survey;
    const evidence = agreed(rounds);
    const hostAnswers = evidence?.hostAnswers ?? false;
    const widespread = hostAnswers ? this.#mostAre.silent : this.#mostAre.unreachable;
    if (evidence?.hostAnswers === false && !widespread) return undefined;
    const neverSent = this.#options.state
      .tasksOfNode(nodeId)
      .filter((task) => isLive(task) && observed(task) === TaskState.TASK_ASSIGNED && createdAt(task) > toldAt);
    const silentTasks = [...(evidence?.silentTasks ?? []), ...neverSent.map(({ id }) => id)];
    return { hostAnswers, silentTasks, staleTasks, widespread, heardAt };
  }

  stop(): void {
    for (const nodeId of this.#surveys.keys()) this.end(nodeId);
  }

  #add(survey: Survey, inNextPeriod: boolean): void {
    this.#surveys.set(survey.nodeId, survey);
    this.#enqueue(survey, inNextPeriod);
  }

  #enqueue(survey: Survey, inNextPeriod = false): void {
    const { clock, state } = this.#options;
    if (inNextPeriod) survey.cancel = clock.after(heartbeatPeriodMs(state), () => this.#enqueue(survey));
    else this.#due.add(survey);
    this.#plan();
  }

  #plan(): void {
    if (this.#isPlanned || this.#due.size === 0) return;
    this.#isPlanned = true;
    this.#options.clock.after(0, () => void this.#round());
  }

  /** Finds the nodes that can send probes, those heard last first, and counts the others. */
  #senders(): string[] {
    const { state, sessions, silenceOf } = this.#options;
    const quietMs = QUIET_PERIODS * heartbeatPeriodMs(state);
    const members = [...state.all("node")].filter((node) => !isGone(node) && node.joinKey === "");
    const heard = members
      .map(({ id }) => ({ id, silentMs: silenceOf(id) ?? quietMs }))
      .filter(({ silentMs }) => silentMs < quietMs);
    const answering = [...this.#surveys.values()].filter(({ rounds }) => rounds.at(-1)?.hostAnswers);
    const half = members.length / 2;
    this.#mostAre = { silent: heard.length < half, unreachable: heard.length + answering.length < half };
    return heard.sort((a, b) => a.silentMs - b.silentMs).flatMap(({ id }) => (sessions.has(id) ? id : []));
  }

  async #round(): Promise<void> {
    const { state, logger } = this.#options;
    this.#isPlanned = false;
    const tallies = new Map<Survey, Tally>();
    let subjects = 0;
    for (const survey of this.#due) {
      if (this.#subjects + subjects >= MOST_SUBJECTS) break;
      this.#due.delete(survey);
      if (isGone(state.get("node", survey.nodeId))) this.end(survey.nodeId);
      else tallies.set(survey, new Tally(survey.nodeId));
      subjects += 1 + state.tasksOfNode(survey.nodeId).length;
    }
    if (subjects === 0) return;
    this.#subjects += subjects;
    try {
      const plan = new ProbePlan(state, this.#senders());
      for (const survey of tallies.keys()) survey.staleTasks = plan.staleTasks(survey.nodeId, survey.heardAt);
      for (const turns of ATTEMPTS) await this.#attempt(tallies, plan, turns);
    } catch (error) {
      logger.warn("failed to probe silent nodes, retrying", { error });
    }
    this.#subjects -= subjects;
    for (const [survey, tally] of tallies) if (this.#isOpen(survey)) this.#conclude(survey, tally.evidence());
    this.#plan();
  }

  #isOpen(survey: Survey): boolean {
    return this.#surveys.get(survey.nodeId) === survey;
  }

  async #attempt(tallies: ReadonlyMap<Survey, Tally>, plan: ProbePlan, turns: readonly number[]): Promise<void> {
    const { state, broker, clock } = this.#options;
    const unclear = [...tallies].filter(([survey, tally]) => this.#isOpen(survey) && !tally.isClear());
    const asked = unclear.flatMap(([{ nodeId, heardAt }, tally]) =>
      turns.flatMap((turn) => plan.questions(nodeId, heardAt, turn)).map((question) => ({ question, tally })),
    );
    if (asked.length === 0) return;
    const over = new AbortController();
    const cancel = clock.after(ATTEMPT_MS, () => over.abort());
    const request = { probes: asked.map(({ question }) => question.probe), hold: false };
    try {
      for await (const { index, outcome } of streamProbes(state, broker, clock, request, over))
        asked[index]!.tally.add(asked[index]!.question, outcome);
    } finally {
      cancel();
    }
  }

  #conclude(survey: Survey, evidence: Evidence | undefined): void {
    const { state, silenceOf, onChange } = this.#options;
    const { nodeId } = survey;
    // An answer stays true until there is other evidence. A missing one may have been the fault of a sender.
    if (evidence === undefined) survey.rounds = survey.rounds.filter(({ hostAnswers }) => hostAnswers);
    else survey.rounds = [...survey.rounds, evidence].slice(-MISSED_PERIODS);
    this.#enqueue(survey, true);
    if (silenceOf(nodeId) !== undefined) return;
    const [node, found] = [state.get("node", nodeId), this.verdictOf(nodeId)];
    const stored = node?.status?.silence;
    if (!isLost(node) || !sameData(found && { ...found, since: stored?.since }, stored)) onChange(nodeId, found);
  }
}
