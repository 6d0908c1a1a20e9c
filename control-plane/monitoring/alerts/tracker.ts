// Decides which alerts begin, repeat and end for one receiver. It has no clock, and sends nothing. See docs/design/alerts.md.

import { backoffMs } from "#base/backoff.ts";
import { someOf } from "#base/text/some-of.ts";
import {
  codeOfKey,
  type Incident,
  incidentsOf,
  keyOf,
  type Symptom,
  type Symptoms,
} from "#diagnosis/findings/symptoms.ts";
import type { Alert, ReceiverSpec, SilenceSpec, SymptomWitness, TrackedAlert } from "#proto/gen/alert.ts";
import { ALERT_LIMITS, DEFAULT_FOR_MS } from "#specs/alerts.ts";
import { contentOf, type Ending, idOf, isFiring, newAlert, toJson } from "./alert.ts";
import type { Occurrence } from "./occurrences.ts";
import { isSelected } from "./select.ts";

export type Observation = Symptoms & {
  /** When the round began. */
  readonly at: number;
  /**
   * state: the measurements are those of an earlier round, so this one only starts and stops timers.
   * partial: a part is unknown, so nothing ends.
   */
  readonly depth: "state" | "partial" | "full";
  /** Those that the receiver has not been shown in a deciding round. */
  readonly occurrences: readonly Occurrence[];
  readonly silences: readonly SilenceSpec[];
  /** The ids of the nodes that report nothing. */
  readonly absentNodes: ReadonlySet<string>;
  readonly isRemoved?: (service: string) => boolean;
};

export const REPEAT_MS: number = 86_400_000;
/** An alert flaps if it returns this soon after its end. */
const FLAP_MS = 3_600_000;
const MAX_TITLES = 10;
/** These findings vanish soon after each restart. Their timers run on for a while, so that a slow crash loop lasts too. */
const CRASHES: readonly string[] = ["task_failing", "container_failing"];
const CRASH_GAP_MS = 600_000;
/** Probes find these, which reach each part of a large cluster only in its turn. So a new leader waits before it ends them. */
const PROBED: readonly string[] = [
  "server_hung",
  "mtu_hole",
  "packets_lost",
  "pings_lost",
  "isolation_broken",
  "route_backends_failing",
];
const UNCONFIRMED_MS = 1_800_000;

/** How long an alert that has flapped must be gone before it ends. */
export const dampingMs = (flaps: number): number =>
  backoffMs(flaps - 1, { firstMs: 300_000, longestMs: FLAP_MS, factor: 4 });

const keysOf = ({ key, aliases }: Symptom): string[] => [key, ...aliases];
const isOpen = ({ alert }: TrackedAlert): boolean => isFiring(alert!);

const witnessesOf = (symptoms: readonly Symptom[]): SymptomWitness[] => {
  const all = symptoms.flatMap(({ key, code, isOfNodes, nodeIds, fault: { seenBy } }) => {
    const own = isOfNodes && code !== "node_down" ? nodeIds : [];
    return (seenBy ? [seenBy] : own).map((nodeId) => ({ key, nodeId }));
  });
  return [...new Map(all.map((witness) => [`${witness.key} ${witness.nodeId}`, witness])).values()];
};

/** The first incident speaks for all, and lists the titles of the others. */
const combined = ([first, ...others]: readonly Incident[]): Incident => {
  if (others.length === 0) return first!;
  const { finding, symptoms } = first!;
  const titles = others.map((other) => other.finding.title);
  const words = {
    title: `${finding.title} (and ${others.length} more)`,
    text: `${finding.text}. Also: ${someOf(titles, MAX_TITLES)}`,
  };
  return { finding: { ...finding, ...words }, symptoms: [...symptoms, ...others.flatMap((other) => other.symptoms)] };
};

/** Findings of one kind with the same reason have one cause, such as all backups to a repository that is away. */
const byCause = (symptoms: readonly Symptom[]): Incident[] => {
  const causeOf = ({ finding }: Incident): string => `${finding.code} ${finding.text}`;
  return [...Map.groupBy(incidentsOf(symptoms), causeOf).values()].map(combined);
};

const endingOf = ({ alert, keys }: TrackedAlert, { isRemoved }: Observation): Ending | undefined => {
  const { service, alertname } = alert!.labels;
  // An alert with several keys of its kind stands for several services.
  const isSingle = keys.filter((key) => codeOfKey(key) === alertname).length === 1;
  if (service && isSingle && isRemoved?.(service)) return "removed";
  return alertname === "route_requests_failing" ? "unseen" : undefined;
};

/** All troubles of the managers share one key. Their texts have changing numbers, so they are counted. */
const hasFurtherWarning = (alert: Alert, symptoms: readonly Symptom[]): boolean => {
  if (alert.labels.alertname !== "managers_impaired" || symptoms.length === 0) return false;
  const countIn = (finding: string): number => [contentOf({ ...alert, finding }).args.warnings].flat().length;
  return countIn(toJson(combined(incidentsOf(symptoms)).finding)) > countIn(alert.finding);
};

/** Since when each of these keys has been in its present state. */
const timed = (before: ReadonlyMap<string, number>, keys: readonly string[], at: number): Map<string, number> =>
  new Map(keys.map((key) => [key, Math.min(before.get(key) ?? at, at)]));

export class Tracker {
  /** All that a new leader needs. It starts the timers again. */
  alerts: TrackedAlert[];
  /** When a round could next decide something that is already waiting. */
  dueAt: number = Infinity;
  readonly #spec: ReceiverSpec;
  readonly #clusterId: string;
  readonly #forMs: number;
  #seenSince = new Map<string, number>();
  #goneSince = new Map<string, number>();
  readonly #crashedAt = new Map<string, number>();
  /** The keys of open alerts that this leader has not seen itself. */
  #unconfirmed: ReadonlySet<string>;
  #messages: Alert[] = [];

  constructor(spec: ReceiverSpec, clusterId: string, alerts: TrackedAlert[]) {
    this.alerts = alerts;
    this.#unconfirmed = this.#openKeys();
    this.#spec = spec;
    this.#clusterId = clusterId;
    this.#forMs = spec.forMs ?? DEFAULT_FOR_MS;
  }

  /** Returns the messages to send. */
  observe(observation: Observation): Alert[] {
    const { at, depth, silences } = observation;
    const ownFailure = keyOf("receiver_failing", { receiver: this.#spec.name });
    const symptoms = observation.roots.filter(
      (each) => each.key !== ownFailure && isSelected(each, this.#spec, silences),
    );
    const occurrences = observation.occurrences.filter((each) => isSelected(each, this.#spec, silences));
    this.#messages = [];
    this.#runTimers(observation, symptoms);
    if (depth !== "state") {
      this.alerts = this.alerts.map((tracked) =>
        isOpen(tracked) ? this.#follow(tracked, symptoms, observation) : tracked,
      );
      this.#begin(symptoms, new Set(occurrences.flatMap(({ keys }) => keys)), at);
      this.#announce(occurrences, observation.roots);
      this.#forgetEnded(at);
    }
    this.dueAt = depth === "state" && occurrences.length > 0 ? at : this.#nextDecision(symptoms);
    return this.#messages;
  }

  #runTimers({ at, depth, lasting, absentNodes }: Observation, symptoms: readonly Symptom[]): void {
    const goneOf = ({ keys, witnesses }: TrackedAlert): string[] => {
      const unknown = new Set(witnesses.flatMap(({ key, nodeId }) => (absentNodes.has(nodeId) ? key : [])));
      return keys.filter((key) => depth !== "partial" && !lasting.has(key) && !unknown.has(key));
    };
    this.#goneSince = timed(this.#goneSince, this.alerts.filter(isOpen).flatMap(goneOf), at);
    // A failed round forgets what was wrong, as a new leader does.
    const open = this.#openKeys();
    const unconfirmed = depth === "partial" ? open : this.#unconfirmed;
    this.#unconfirmed = new Set([...unconfirmed].filter((key) => open.has(key) && !lasting.has(key)));
    for (const { key, code } of symptoms) if (CRASHES.includes(code)) this.#crashedAt.set(key, at);
    for (const [key, last] of this.#crashedAt)
      if (open.has(key) || at - last > CRASH_GAP_MS) this.#crashedAt.delete(key);
    this.#seenSince = timed(this.#seenSince, [...symptoms.flatMap(keysOf), ...this.#crashedAt.keys()], at);
  }

  #firstSeen(symptoms: readonly Symptom[]): number {
    return symptoms.flatMap(keysOf).reduce((first, key) => Math.min(first, this.#seenSince.get(key)!), Infinity);
  }

  #endOf(key: string, { flaps }: Alert): number {
    const quietMs = flaps === 0 ? Math.min(this.#forMs, DEFAULT_FOR_MS) : dampingMs(flaps);
    const mayAwaitTurn = this.#unconfirmed.has(key) && PROBED.includes(codeOfKey(key));
    return (this.#goneSince.get(key) ?? Infinity) + Math.max(quietMs, mayAwaitTurn ? UNCONFIRMED_MS : 0);
  }

  #openKeys(): Set<string> {
    return new Set(this.alerts.filter(isOpen).flatMap(({ keys }) => keys));
  }

  #unreported(symptoms: readonly Symptom[]): Symptom[] {
    const open = this.#openKeys();
    return symptoms.filter((symptom) => !keysOf(symptom).some((key) => open.has(key)));
  }

  #nextDecision(symptoms: readonly Symptom[]): number {
    const ends = this.alerts.filter(isOpen).flatMap(({ keys, alert }) => keys.map((key) => this.#endOf(key, alert!)));
    return ends.reduce((a, b) => Math.min(a, b), this.#firstSeen(this.#unreported(symptoms)) + this.#forMs);
  }

  #send(tracked: TrackedAlert, change: Partial<Alert>, at: number): TrackedAlert {
    const alert = { ...tracked.alert!, ...change };
    this.#messages.push(alert);
    return { ...tracked, alert, announcedAt: at };
  }

  /** Ends an open alert, or repeats it in its present words. */
  #follow(tracked: TrackedAlert, symptoms: readonly Symptom[], observation: Observation): TrackedAlert {
    const { at } = observation;
    const left = new Set(tracked.keys.filter((key) => this.#endOf(key, tracked.alert!) > at));
    if (left.size === 0) {
      const endedAt = tracked.keys.reduce(
        (last, key) => Math.max(last, this.#goneSince.get(key)!),
        tracked.alert!.startedAt,
      );
      const finding = toJson({ ...contentOf(tracked.alert!), ending: endingOf(tracked, observation) });
      return this.#send(tracked, { endedAt, finding }, at);
    }
    const own = symptoms.filter((symptom) => keysOf(symptom).some((key) => left.has(key)));
    const next = { ...tracked, keys: [...new Set([...left, ...own.flatMap(keysOf)])] };
    const isDue = at - tracked.announcedAt >= REPEAT_MS || hasFurtherWarning(tracked.alert!, own);
    if (own.length === 0 || !isDue) return next;
    return this.#send(next, { finding: toJson(combined(incidentsOf(own)).finding) }, at);
  }

  /** @param urgent the keys of failures that an event has proven, so that they need not last */
  #begin(symptoms: readonly Symptom[], urgent: ReadonlySet<string>, at: number): void {
    const isDue = ({ symptoms: own }: Incident): boolean =>
      this.#firstSeen(own) + this.#forMs <= at || own.some(({ key }) => urgent.has(key));
    const due = byCause(this.#unreported(symptoms)).filter(isDue);
    const room = Math.max(0, ALERT_LIMITS.open - this.alerts.filter(isOpen).length);
    for (const incident of due.slice(0, room)) this.#open(this.#freeId(incident), incident, at);
    // All further ones share an alert, which is sent again whenever it grows.
    if (due.length > room) this.#open(idOf(this.#clusterId, "overflow"), combined(due.slice(room)), at);
  }

  /** The same fault gets the same id, unless an alert that began with it is still open for others. */
  #freeId({ symptoms }: Incident): string {
    let id = idOf(this.#clusterId, symptoms.map(({ key }) => key).sort()[0]!);
    while (this.alerts.some((tracked) => isOpen(tracked) && tracked.alert!.id === id)) id = idOf(id);
    return id;
  }

  #open(id: string, { finding, symptoms }: Incident, at: number): void {
    const keys = new Set(symptoms.flatMap(keysOf));
    const same = this.alerts.find((tracked) => isOpen(tracked) && tracked.alert!.id === id);
    const former = this.alerts.filter((tracked) => !isOpen(tracked) && tracked.keys.some((key) => keys.has(key)));
    const flaps = Math.max(0, ...former.map(({ alert }) => alert!.flaps + 1));
    const stacks = [...new Set(symptoms.flatMap((symptom) => (symptom.isOfNodes ? "" : symptom.stacks)))];
    const tracked: TrackedAlert = {
      alert: same?.alert ?? newAlert(id, finding, this.#firstSeen(symptoms), stacks),
      keys: [...(same?.keys ?? []), ...keys],
      witnesses: [...(same?.witnesses ?? []), ...witnessesOf(symptoms)],
      announcedAt: at,
    };
    const others = this.alerts.filter((other) => other !== same && !former.includes(other));
    this.alerts = [...others, this.#send(tracked, { flaps, finding: toJson(finding) }, at)];
  }

  /** Sends the occurrences that no finding reports, and those of one service once. */
  #announce(occurrences: readonly Occurrence[], roots: readonly Symptom[]): void {
    const reported = new Set([...this.#openKeys(), ...roots.map(({ key }) => key)]);
    const unreported = occurrences.filter(({ keys }) => !keys.some((key) => reported.has(key)));
    for (const [key, [first]] of Map.groupBy(unreported, ({ content }) => `${content.code} ${content.args.service}`)) {
      const { version, content, stacks } = first!;
      this.#messages.push(newAlert(idOf(this.#clusterId, key, version), content, content.since, stacks));
    }
  }

  /** Ended alerts are only kept to recognise flapping, which needs no words. */
  #forgetEnded(at: number): void {
    const recent = this.alerts
      .filter((tracked) => !isOpen(tracked) && at - tracked.announcedAt < FLAP_MS)
      .map((tracked) => ({ ...tracked, alert: { ...tracked.alert!, finding: "" } }));
    this.alerts = [...recent.slice(-ALERT_LIMITS.open), ...this.alerts.filter(isOpen)];
  }
}
