// Simulated rollouts of one replica, from the request histories of two nodes to the leader's write. SEED chooses other ones.
import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { RequestHistory } from "#node-agent/ingress/proxy/requests/request-history.ts";
import { Judgement } from "#proto/gen/traffic.ts";
import { RolloutTrial } from "./rollout-trial.ts";

const SEED = Number(process.env.SEED ?? 1);
/** In seconds after the update has begun. */
const [RUNS_AT, DUE_AT] = [1, 6];

/** The requests that a client sends in the second `t`, the chance that each fails, and how long it takes. */
type Client = (t: number, isNew: boolean) => { count: number; errors: number; weight?: number; seconds?: number };

describe("the judgement of a rollout", function () {
  this.timeout(120_000);
  const c = operatedCluster(2);
  c.create("web");
  c.settle();
  c.update("web", { task: { container: { env: { version: "2" } } } });
  c.settle(0);
  const service = c.service("web");
  const due = { ...service, updateStatus: { ...service.updateStatus, judgement: Judgement.JUDGEMENT_DUE } };
  const [former, fresh] = [1, 2].map((version) => c.tasks("web").find((task) => task.specVersion === version));
  const nodeIds = [...c.state.all("node")].map(({ id }) => id);
  const timeAt = (t) => service.updateStatus.startedAt + 1_000 * t;
  let random: ReturnType<typeof seededRandom>;
  beforeEach(() => {
    random = seededRandom(SEED);
  });

  const simulate = (clients: Client[]) => {
    const [trial, histories] = [new RolloutTrial(), nodeIds.map(() => new RequestHistory())];
    let open = [];
    for (let t = -300; ; t++) {
      const task = { taskId: (t < RUNS_AT ? former : fresh).id };
      if (t >= 0 && t % 2 === 0) {
        const present = t < DUE_AT ? service : due;
        const question = trial.question(c.state, present, { now: timeAt(t), monotonic: 1_000 * t });
        const count = open.filter(({ task }) => task.taskId === fresh.id).length;
        const waiting = new Map([[fresh.id, { open: count, unanswered: Infinity }]]);
        for (const [i, id] of nodeIds.entries())
          trial.add(id, histories[i].answer(question, timeAt(t), i === 0 ? waiting : new Map()), 1_000 * t);
        const tx = c.state.begin();
        trial.decide(c.state, present, { now: timeAt(t), monotonic: 1_000 * t })?.(tx, c.ctx);
        const { judgement, message } = tx.get("service", service.id).updateStatus;
        if (judgement || message) return { hasFailed: !judgement, seconds: t - RUNS_AT, message };
      }
      for (const { count, errors, weight = 1, seconds = 0.01 } of clients.map((client) => client(t, t >= RUNS_AT)))
        for (let i = 0; i < count; i++) {
          const fails = random.float() < errors;
          if (!fails && random.int(weight) > 0) continue;
          const times = { at: timeAt(t + seconds), durationMs: 1_000 * seconds };
          open.push({ ...times, status: fails ? 500 : 200, task, weight: fails ? 1 : weight });
        }
      const { true: ended = [], false: others = [] } = Object.groupBy(open, ({ at }) => at < timeAt(t + 1));
      for (const request of ended) histories[random.int(2)].add(request);
      open = others;
    }
  };
  const many = (count, clientsOf: (i: number) => Client[]) => {
    const results = Array.from({ length: count }, (_, i) => simulate(clientsOf(i)));
    const failed = results.filter(({ hasFailed }) => hasFailed);
    const delayed = results.filter(({ seconds }) => seconds > DUE_AT - RUNS_AT).length;
    const summary = { failed: failed.length, slowest: Math.max(0, ...failed.map(({ seconds }) => seconds)), delayed };
    if (process.env.SEED) console.log(summary);
    return summary;
  };
  const pick = (values) => values[random.int(values.length)];
  const steady =
    (perSecond, before, after = before): Client =>
    (_, isNew) => ({
      count: Math.floor(perSecond) + Number(random.float() < perSecond % 1),
      errors: isNew ? after : before,
    });
  /** Its rate of errors is drawn anew about every `seconds`. */
  const noisy = (perSecond, mean, seconds): Client => {
    const draw = () => Math.min(1, -mean * Math.log(1 - random.float()));
    let errors = draw();
    return () => {
      if (random.float() < 1 / seconds) errors = draw();
      return { count: perSecond, errors };
    };
  };
  /** All its requests fail. It sends a burst about every `seconds`. */
  const bursts =
    (count, seconds): Client =>
    () => ({ count: random.float() < 1 / seconds ? count : 0, errors: 1 });
  /** It begins at some time before the update, and goes on. */
  const provoking = (perSecond): Client => {
    const since = -5 - random.int(295);
    return (t) => ({ count: t >= since ? perSecond : 0, errors: 1 });
  };

  const slow =
    (perSecond, mean): Client =>
    (t) => ({ ...steady(perSecond, 0)(t, false), seconds: -mean * Math.log(1 - random.float()) });
  /** It has ended before the update. */
  const outage = (perSecond, after = 0): Client => {
    const [end, seconds] = [-10 - random.int(200), pick([2, 10, 60])];
    return (t, isNew) => ({ count: perSecond, errors: isNew ? after : Number(t < end && t >= end - seconds) });
  };

  const GOOD: Record<string, () => Client[]> = {
    "steady errors": () => [steady(pick([1, 10, 30]), pick([0.001, 0.01, 0.05, 0.2, 0.5]))],
    "a noisy baseline": () => [noisy(pick([2, 10, 30]), pick([0.005, 0.02, 0.1]), pick([1, 5, 15]))],
    "little traffic": () => [steady(pick([0.01, 0.05, 0.2, 1]), pick([0.01, 0.1, 0.3]))],
    "bursts of provoked errors": () => [steady(pick([0, 1, 10]), 0.002), bursts(pick([5, 20, 100]), pick([3, 10, 30]))],
    "long polls and slow requests": () => [
      steady(pick([0, 1, 10]), 0.002),
      slow(pick([0.05, 0.5, 5]), pick([2, 20, 60])),
    ],
    "an earlier outage": () => [noisy(pick([2, 10, 30]), pick([0.005, 0.02]), pick([1, 5, 15])), outage(10)],
    "a client that has begun to provoke errors": () => [steady(pick([0, 1, 10]), 0.002), provoking(pick([1, 5, 20]))],
  };
  for (const [name, clientsOf] of Object.entries(GOOD))
    it(`fails at most 2 of 1,000 good releases with ${name}`, () => {
      expect(many(1_000, clientsOf).failed).to.be.at.most(2);
    });

  it("neither fails nor delays a release without errors, or without requests", () => {
    expect(many(40, (i) => [steady([0, 0.1, 1, 10][i % 4], 0)])).to.include({ failed: 0, delayed: 0 });
  });

  it("finds within 10 s that all of 10 requests a second fail", () => {
    const { failed, slowest } = many(200, (i) => [steady(10, [0, 0.01, 0.05, 0.2][i % 4], 1)]);
    expect([failed, slowest <= 10]).to.deep.equal([200, true]);
  });

  it("finds that a fifth of them fail", () => {
    expect(many(1_000, (i) => [steady(10, [0, 0.01][i % 2], 0.2)]).failed).to.be.at.least(985);
  });

  it("finds that all fail without a baseline, and mostly also between bursts of provoked errors", () => {
    expect(many(100, () => [steady(10, 0, 1), bursts(20, 30)]).failed).to.be.at.least(75);
    expect(simulate([(_, isNew) => ({ count: isNew ? 10 : 0, errors: 1 })]).message).to.match(
      /^the new version failed (\d+) of \1 requests \(100.0%\) \(if that is intended/,
    );
  });

  it("finds within 10 s that all fail, also after an outage, and if the former version fails meanwhile too", () => {
    const withOutage = (): Client[] => {
      const [from, seconds] = [-20 - random.int(260), pick([2, 10, 15])];
      const isDown = (t) => t >= -1 || (t >= from && t < from + seconds);
      return [(t) => ({ count: 10, errors: Number(isDown(t)) })];
    };
    const { failed, slowest } = many(100, withOutage);
    expect([failed, slowest <= 10]).to.deep.equal([100, true]);
  });

  it("finds that a fifth of them fail after an outage", () => {
    expect(many(300, () => [outage(10, 0.2)]).failed).to.be.at.least(294);
  });

  it("finds requests that hang for ever: all, a fifth, or those of a client that waits for each", () => {
    const hanging =
      (before, after = before): Client =>
      (t, isNew) => ({ count: isNew && t > RUNS_AT ? after : before, errors: 0, seconds: isNew ? 1e6 : 0.01 });
    const inTurn: Client = (t, isNew) => (isNew ? hanging(1, 0)(t, isNew) : { count: 10, errors: 0, seconds: 0.1 });
    for (const clients of [[hanging(10)], [hanging(2), steady(8, 0)], [inTurn]])
      expect(simulate(clients).message).to.match(/^the new version has not answered \d+ of \d+ requests/);
  });

  it("passes long polls, although those that clients give up end first", () => {
    const polls: Client = () => ({ count: 10, errors: 0, seconds: 30 });
    expect(many(20, () => [polls, steady(1, 1)]).failed).to.equal(0);
  });

  it("waits for a program that answers only after 20 s", () => {
    const late: Client = (t, isNew) => ({ count: 10, errors: 0, seconds: isNew ? Math.max(0.01, 20 - t) : 0.01 });
    expect(simulate([late])).to.include({ hasFailed: false, seconds: 21 });
  });

  it("waits for requests that hang, and finds them when they fail", () => {
    const hanging: Client = (t, isNew) => ({ count: isNew && t < 15 ? 0 : 10, errors: Number(isNew) });
    expect(simulate([hanging]).hasFailed).to.equal(true);
    const earlier: Client = (t) => ({ count: t === -3 ? 100 : 0, errors: 0 });
    expect(simulate([earlier])).to.include({ hasFailed: false, seconds: DUE_AT - RUNS_AT });
  });

  it("passes a repair, also a partial one, and a service that always fails", () => {
    expect(many(90, (i) => [steady(10, 1, [0, 0.5, 1][i % 3])])).to.include({ failed: 0, delayed: 0 });
  });

  it("does not take the errors of a task whose successes are left out of a sample for its whole traffic", () => {
    const sampled: Client = (t, isNew) => ({ count: t < -5 ? 0 : isNew ? 20 : 1_000, errors: 0.05, weight: 50 });
    expect(many(200, () => [sampled]).failed).to.equal(0);
  });

  it("forgives a few errors at the start, but not if they are all of its few requests", () => {
    const atStart: Client = (t) => ({ count: t === RUNS_AT ? 4 : 0, errors: 1 });
    const others: Client = (t) => ({ count: t === RUNS_AT ? 0 : 10, errors: 0 });
    const earlier: Client = (t) => ({ count: Number(t < 0), errors: 0 });
    expect([simulate([atStart, others]).hasFailed, simulate([atStart, earlier]).hasFailed]).to.eql([false, true]);
  });

  it("waits at most 30 s more for errors that stay suspicious", () => {
    const once: Client = (t) => ({ count: Number(t === 2), errors: 1 });
    const before: Client = (t) => ({ count: Number(t < 0), errors: 0 });
    expect(simulate([before, once])).to.include({ hasFailed: false, seconds: 35 });
  });
});
