// Adds what real traffic has left behind to the verdict of the probes. It explains a program that fails, and turns a path that works
// into a warning. It changes neither the code nor the exit code, because it may be about another client, or about a fault that is over.

import { someOf } from "#base/text/some-of.ts";
import { isOfProgram } from "#diagnosis/paths/causes/cause.ts";
import { advertisedLoopback } from "#diagnosis/paths/causes/traffic/advertised.ts";
import {
  clientComplaint,
  complaintDuring,
  complaintsBehind,
  serverComplaint,
} from "#diagnosis/paths/causes/traffic/complaints.ts";
import { failedRequests } from "#diagnosis/paths/causes/traffic/requests.ts";
import { pathVerdict } from "#diagnosis/paths/judge/path-verdict.ts";
import { noteText, type Verdict } from "#diagnosis/paths/judge/run-checks.ts";
import { isComplaint } from "#diagnosis/paths/model/complaints.ts";
import type { Evidence, Traffic } from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { targetOfFlow } from "#diagnosis/paths/model/upstreams.ts";
import { targetText } from "#diagnosis/paths/model/words.ts";

/** Of each kind. */
const MOST_SHOWN = 3;

/** Those that probes have confirmed, with known causes first. */
const failingUpstreams = ({ upstreams = [] }: Evidence): (Problem & { readonly path: Path })[] =>
  upstreams
    .flatMap((upstream) => {
      const [{ path, failure }, { problem }] = [upstream, pathVerdict(upstream)];
      // A name that resolves again need not answer pings.
      if (!problem || (path.to.protocol === "icmp" && failure) || !(problem.code || failure)) return [];
      const reason = `${path.client.name} fails to reach ${path.text}: ${problem.reason}`;
      return { ...problem, path, reason, remedy: problem.remedy.replace(/\?$/, "") };
    })
    .sort((a, b) => Number(!a.code) - Number(!b.code));

/** A server may send its clients on to another address, as Kafka and FTP do. */
const otherTargets = ({ client }: Path, { clientFailures }: Traffic): string[] => {
  const targets = [...new Set(clientFailures.flatMap((flow) => targetOfFlow(flow) ?? []).map(targetText))];
  const name = client.task?.serviceName || client.name;
  return targets.length === 0 ? [] : [`${name} has just failed to reach ${someOf(targets, MOST_SHOWN)}`];
};

const ofFailure = (verdict: Verdict, found: Problem, evidence: Evidence, traffic: Traffic): Verdict => {
  const [upstream] = failingUpstreams(evidence);
  const isQuoted = (evidence.route?.back ?? evidence).log?.some(isComplaint);
  const complaint = isQuoted ? undefined : serverComplaint(evidence.path, traffic);
  const advice = [...verdict.advice, ...(complaint ? [complaint.text] : [])];
  if (upstream === undefined) return { ...verdict, advice };
  const reason = `${verdict.summary}. At the same time, ${upstream.reason}`;
  const remedy = upstream.code ? `${upstream.remedy}. Otherwise: ${found.remedy}` : found.remedy;
  return { ...verdict, advice, summary: reason, problem: { ...found, reason, remedy } };
};

const ofSuccess = (verdict: Verdict, evidence: Evidence, traffic: Traffic): Verdict => {
  const { path } = evidence;
  const failed = failedRequests(path, traffic).slice(0, MOST_SHOWN);
  const quotes = failed.map(({ latest }) => complaintDuring(latest, traffic));
  const requests = failed.map(({ text, isSerious }, i) => ({
    text: quotes[i] ? `${text}. ${quotes[i]}` : text,
    isSerious,
  }));
  const upstreams = failingUpstreams(evidence).map((upstream) => ({
    text: noteText(upstream),
    // Programs look up outside names that may not exist, such as that of a cloud's metadata service.
    isSerious: upstream.code !== undefined && !(upstream.path.to.port === 0 && upstream.path.to.host.includes(".")),
  }));
  const ofServer = failed[0]?.isSerious && quotes[0] ? undefined : serverComplaint(path, traffic);
  const advertised = advertisedLoopback(path);
  const ofSettings = advertised ? { text: advertised, isSerious: true } : [];
  const all = [requests, ofServer ?? [], upstreams, clientComplaint(path, traffic) ?? [], ofSettings].flat();
  const warned = verdict.warned ? undefined : all.find(({ isSerious }) => isSerious);
  const notes = all.filter((each) => each !== warned).map(({ text }) => text);
  const advice = [...verdict.advice, ...notes, ...otherTargets(path, traffic)];
  if (warned === undefined) return { ...verdict, advice };
  const step = {
    check: "traffic",
    ok: true,
    found: `the probes pass, but real traffic ${warned === ofSettings ? "may fail" : "has failed"}`,
    warning: true,
  } as const;
  return { ...verdict, advice, steps: [...verdict.steps, step], summary: `${verdict.summary}. But ${warned.text}` };
};

const OF_ANSWERS: readonly string[] = ["serving", "backends", "answer", "traffic"];

/** Whether requests arrive, but fail or give a warning. */
export const blamesProgram = ({ steps }: Pick<Verdict, "steps">): boolean =>
  steps.some(({ check, ok, warning }) => (!ok || warning) && OF_ANSWERS.includes(check));

export const withTraffic = (verdict: Verdict, evidence: Evidence): Verdict => {
  const [{ problem }, { traffic }] = [verdict, evidence];
  // The programs can't explain packets that don't arrive.
  if (traffic === undefined || (problem?.code !== undefined && !isOfProgram(problem))) return verdict;
  if (problem && !problem.code && ![...OF_ANSWERS, "time"].includes(verdict.check)) return verdict;
  const judged = problem ? ofFailure(verdict, problem, evidence, traffic) : ofSuccess(verdict, evidence, traffic);
  const findings = traffic.findings.slice(0, MOST_SHOWN).map((text) => `\`tsctl status\` reports: ${text}`);
  const behind = complaintsBehind(traffic).slice(0, MOST_SHOWN);
  return { ...judged, advice: [...judged.advice, ...behind, ...findings, ...traffic.gaps.slice(0, MOST_SHOWN)] };
};
