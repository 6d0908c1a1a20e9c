// What the programs at both ends have complained about before the probes.

import { printable } from "#base/text/printable.ts";
import { someOf } from "#base/text/some-of.ts";
import { addressesOfTask } from "#diagnosis/paths/model/cluster-view.ts";
import {
  isComplaint,
  isOfEmptyConnection,
  isOfUnreachedServer,
  isRejection,
  mentions,
  showsFailure,
  tellingLine,
} from "#diagnosis/paths/model/complaints.ts";
import type { LoggedLine, Traffic } from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { isOfClient } from "#diagnosis/paths/model/traffic.ts";
import { duration } from "#diagnosis/records/text.ts";
import type { LoggedRequest } from "#proto/gen/traffic.ts";

/** `isSerious`: it is fresh, and seems to be about this connection. */
export type Complaint = { readonly text: string; readonly isSerious: boolean };

const FRESH_MS = 120_000;
/** The proxy and the task may be on nodes whose clocks differ. */
const SKEW_MS = 1_000;

const quote = ({ task, at, text }: LoggedLine, now: number): string =>
  `${task.name} logged ${duration(Math.max(now - at, 0))} ago "${printable(text)}"`;

const newestFirst = (lines: readonly LoggedLine[]): LoggedLine[] =>
  lines
    .filter(({ text }) => isComplaint(text))
    .sort((a, b) => a.at - b.at)
    .reverse();

const chosen = (lines: readonly LoggedLine[], telling: LoggedLine | undefined, now: number): Complaint | undefined => {
  const line = telling ?? lines[0];
  return line && { text: quote(line, now), isSerious: line === telling && now - line.at < FRESH_MS };
};

/** Prefers a line with the client's address. Many servers, such as PostgreSQL, reject a login without naming one. */
export const serverComplaint = (path: Path, { serverLines, at }: Traffic): Complaint | undefined => {
  const lines = newestFirst(serverLines).filter(({ text }) => !isOfEmptyConnection(text));
  const isAnonymous = ({ text }: LoggedLine): boolean => !/\b\d{1,3}(\.\d{1,3}){3}\b/.test(text);
  // The statuses of requests say better than words whether they still fail.
  const candidates = path.viaProxy ? [] : lines;
  const telling =
    candidates.find(({ text }) => isOfClient(path, text)) ??
    candidates.find((line) => isRejection(line.text) && (path.client.outside === "" || isAnonymous(line)));
  return chosen(lines, telling, at);
};

/** A host or URL, perhaps in quotes. Only the part between its credentials and its path is shown. */
const ADDRESS = /^([\s"']{0,2}(?:[a-z+:]{1,30}:\/\/)?)(?:.*@)?([\w.:[\]-]+[\s"']{0,2})(?:\/[^@]*)?$/s;
const OF_ADDRESSES = /^(?!.*(PASS|SECRET|TOKEN|KEY))\w*(HOST|URL|URI|ADDR|SERVER|ENDPOINT|DSN|BROKER)\w*$/i;

/** The program may use another address than the one that the user has asked about. */
const addressVariables = ({ client, to }: Path, line: string): string[] =>
  Object.entries(client.task?.spec?.container?.env ?? {}).flatMap(([name, value]) => {
    const [, start, host] = (name.length + value.length < 500 && OF_ADDRESSES.test(name) && ADDRESS.exec(value)) || [];
    if (host === undefined) return [];
    const isRelated =
      [to.host, "localhost", "127.0.0.1"].some((each) => mentions(host, each)) || mentions(line, host.split(":")[0]!);
    return isRelated ? `\`${printable(`${name}=${start}${host}`)}\`` : [];
  });

/** Prefers a line that names the target. */
export const clientComplaint = (path: Path, { clientLines, at }: Traffic): Complaint | undefined => {
  const lines = newestFirst(clientLines).filter(({ task }) => task.id === path.client.task?.id);
  const names = [path.to.host, ...path.tasks.flatMap(addressesOfTask)];
  const telling =
    lines.find(({ text }) => names.some((name) => mentions(text, name))) ??
    lines.find(({ text }) => isOfUnreachedServer(text));
  const complaint = chosen(lines, telling, at);
  const variables = telling ? addressVariables(path, telling.text) : [];
  if (complaint === undefined || variables.length === 0) return complaint;
  return { ...complaint, text: `${complaint.text}. Its environment has ${someOf(variables, 3)}` };
};

/** What the server's neighbours have logged during the probes, or while a real request failed. One line for each service. */
export const complaintsBehind = ({ neighbourLines = [], serverLines, requests, at }: Traffic): string[] => {
  const failures = [
    ...serverLines.filter(({ text }) => isComplaint(text) || showsFailure(text)),
    ...requests.filter(({ status }) => status >= 400),
  ];
  const coincides = (line: LoggedLine): boolean =>
    line.at >= at || failures.some((failure) => Math.abs(failure.at - line.at) <= SKEW_MS);
  const lines = neighbourLines.filter((line) => coincides(line) && showsFailure(line.text));
  return [...Map.groupBy(lines, ({ task }) => task.serviceId || task.id).values()].map((own) => {
    const texts = own.map(({ text }) => text);
    const line = own[texts.indexOf(tellingLine(texts, "first") ?? texts[0]!)]!;
    return `At the same time, ${line.task.name} on the server's network logged "${printable(line.text)}"`;
  });
};

/** What the task has logged while it had the request. */
export const complaintDuring = (
  { task, at, durationMs }: LoggedRequest,
  { serverLines }: Traffic,
): string | undefined => {
  const lines = serverLines.filter(
    (line) => line.task.name === task && line.at >= at - durationMs - SKEW_MS && line.at <= at + SKEW_MS,
  );
  const line = tellingLine(
    lines.map(({ text }) => text),
    "first",
  );
  return line && `During the failure, it logged "${printable(line)}"`;
};
