// Compares recorded requests and answers with Docker's specification.
import type { Method } from "#engine-api/http/route.ts";
import { createRouter } from "#engine-api/http/router.ts";
import { splitVersion } from "#engine-api/http/versions.ts";
import type { Exchange, HttpMessage } from "./http-exchanges.ts";
import { answerProblems, OPERATIONS, queryParameters, requestProblems } from "./specification.ts";

/** Where Docker itself, or its clients, differ from the specification. */
const KNOWN_DIFFERENCES: readonly RegExp[] = [
  // Docker has sent these fields with API 1.44. The specification is that of a later version.
  /^GET \/system\/df answer: body\.(?:LayersSize|Images|Containers|Volumes|BuildCache|BuilderSize) is unknown/,
  /^GET \/networks answer: body\[\]\.Containers is unknown/,
  /^GET \/events answer: body\.(?:from|id|status) is unknown/,
  /^GET \/images\/\S+ answer: body\.(?:Parent|DockerVersion) is unknown/,
  /^GET \/images\/\S+ answer: body\.Config\.(?:Hostname|Domainname|AttachStd\w+|Tty|OpenStdin|StdinOnce|Image) is unknown/,
  // Docker answers like this, and its clients rely on it.
  /^GET \/tasks\S* answer: .*NetworksAttachments\[\]\.Network\.(?:ID|Version|CreatedAt|UpdatedAt|Spec) is unknown/,
  /^GET \/services\S* answer: body(?:\[\])?\.PreviousSpec is unknown/,
  /^POST \/(?:configs|secrets)\/create answer: body\.(?:ID is unknown|Id is missing)/,
  /^POST \/exec\/\{id\}\/start answer: status (?:101|400) is unknown/,
  /^GET \/exec\/\{id\}\/json answer: body\.ExitCode is null, not integer/,
  /^GET \/services\S* answer: body(?:\[\])?\.UpdateStatus\.State is "rollback_\w+", not in the enum/,
  /^POST \/images\/create answer: status 400 is unknown/,
  // The specification lists only some of the operations that can meet an object in the wrong state, or a cluster without a leader.
  /answer: status (?:409|503|504) is unknown/,
  // The cluster does not allow a setting. Docker answers like this if an authorization plugin refuses it.
  /^POST \/containers\/create answer: status 403 is unknown/,
  // The specification writes "HealthCheck". Go ignores the case of fields.
  /^\w+ \/(?:services|tasks)\S* \w+: .*ContainerSpec\.Healthcheck is unknown/,
  // Clients send settings of former versions, and some that the specification has never had.
  /request: body\.(?:HostConfig\.)?KernelMemory(?:TCP)? is unknown/,
  /^POST \/networks\/create request: body\.CheckDuplicate is unknown/,
  /^POST \/swarm\/(?:init|join) request: body\.(?:Availability|AutoLockManagers) is unknown/,
  /^POST \/containers\/\{id\}\/exec request: body\.Detach is unknown/,
  /^POST \/build\S* request: query\.(?:cgroupparent|cpusetmems|ulimits|keep-storage) is unknown/,
  /^GET \/containers\/json request: query\.trunc_cmd is unknown/,
  /^GET \/containers\/\{id\}\/logs request: query\.details is unknown/,
  // dockerode sends its options both in the query and in the body.
  /^POST \/containers\/create request: query\.[A-Z]\w+ is unknown/,
  /^POST \/containers\/\{id\}\/(?:attach|restart|stop) request: (?:there should be no body|query\.hijack is unknown)/,
  /^POST \/exec\/\{id\}\/start request: body\.stdin is unknown/,
  // Clients send these values for settings that the user has not chosen.
  /request: \S+ is (?:"", not in the enum|null, not \w+)$/,
];

const findOperation = createRouter(
  OPERATIONS.map((operation) => operation.split(" ")).map(([method, path]) => ({
    method: method as Method,
    path: path!,
  })),
);

/** The JSON values in a body. Streams have one in each line, and may be cut off in the last one. */
const valuesOf = ({ headers, body, isComplete }: HttpMessage): unknown[] => {
  if (!headers["content-type"]?.startsWith("application/json")) return [];
  const lines = body.toString().split("\n");
  if (!isComplete) lines.pop();
  return lines.filter((line) => line.trim() !== "").map((line) => JSON.parse(line));
};

const exchangeProblems = ({ request, answer }: Exchange): string[] => {
  const { method } = request;
  const url = new URL(request.url, "http://docker");
  // dockerd serves BuildKit there, but its specification does not say so.
  if (url.pathname === "/grpc") return [];
  const path = findOperation(method, splitVersion(url.pathname).path)?.route.path;
  if (path === undefined) return [`${method} ${url.pathname} is unknown`];
  const parameters = queryParameters(method, path);
  const unknown = [...url.searchParams.keys()].filter((name) => !parameters.includes(name));
  const ofRequest = [
    ...unknown.map((name) => `query.${name} is unknown`),
    ...valuesOf(request).flatMap((body) => requestProblems(method, path, body)),
  ];
  const bodies = [undefined, ...valuesOf(answer)];
  const ofAnswer = bodies.flatMap((body) => answerProblems(method, path, answer.status, body));
  return [
    ...ofRequest.map((problem) => `${method} ${path} request: ${problem}`),
    ...ofAnswer.map((problem) => `${method} ${path} answer: ${problem}`),
  ];
};

/** Returns each difference to the specification once, such as "GET /info answer: body.ID is null, not string". */
export const conformanceProblems = (exchanges: readonly Exchange[]): string[] => {
  const problems = exchanges.flatMap(exchangeProblems).map((problem) => problem.replaceAll(/\[\d+\]/g, "[]"));
  return [...new Set(problems)].filter((problem) => !KNOWN_DIFFERENCES.some((known) => known.test(problem))).sort();
};
