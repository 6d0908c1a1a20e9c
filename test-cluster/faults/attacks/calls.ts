// Calls every method of every service. The methods come from the generated code, so new ones are included
// automatically.
import { readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { type Client, Metadata, type ServiceError } from "@grpc/grpc-js";
import type { ErrorCode } from "#base/errors.ts";
import { type MethodDefinition, methodPath, type RpcDefinition } from "#proto/rpc/definition.ts";
import { fromServiceError } from "#proto/rpc/status.ts";

const GENERATED = resolve(import.meta.dirname, "../../../proto/gen");

export type Method = { readonly service: string; readonly path: string; readonly definition: MethodDefinition };

const isDefinition = (value: unknown): value is RpcDefinition =>
  typeof (value as Partial<RpcDefinition> | null)?.fullName === "string";

export const allMethods = async (): Promise<Method[]> => {
  const found: Method[] = [];
  for (const file of readdirSync(GENERATED).filter((name) => name.endsWith(".ts"))) {
    const exported = Object.values(await import(join(GENERATED, file)));
    for (const service of exported.filter(isDefinition))
      for (const definition of Object.values(service.methods))
        found.push({ service: service.fullName, path: methodPath(service, definition), definition });
  }
  return found;
};

/** The membership that a caller claims in raft messages. */
export type RaftClaim = { readonly clusterId: string; readonly from: number; readonly to: number };

/**
 * Returns the fields of a potentially harmful request. Most methods need none, because unauthorized calls are refused
 * before the request is read.
 */
export const harmfulRequests = (csrPem: string) => {
  const token = `TSWTKN-1-${"0".repeat(64)}-${"0".repeat(25)}`;
  return (path: string, claim: RaftClaim): object => {
    if (path.endsWith("Raft/Messages")) return claim;
    if (path.endsWith("Raft/Snapshot")) return { part: { $case: "start", value: { ...claim, term: 1_000, index: 1 } } };
    if (path.endsWith("Ca/IssueCertificate")) return { csrPem: Buffer.from(csrPem), token };
    return {};
  };
};

const encode = ({ requestType }: MethodDefinition, fields: object): Buffer => {
  const codec = requestType as typeof requestType & { fromPartial(fields: object): unknown };
  return Buffer.from(codec.encode(codec.fromPartial(fields)).finish());
};

/** The outcome of a call. "let in" means that the server answered it or left the stream open. */
export type Outcome = ErrorCode | typeof LET_IN;
export const LET_IN = "let in";

/** Callers whose request was forwarded by a refused manager get `unavailable`, so that they try again. */
const outcomeOf = (error: ServiceError): ErrorCode => {
  const { code, message } = fromServiceError(error);
  return message.startsWith("the leader refused the manager") ? "forbidden" : code;
};

const raw = (bytes: Buffer): Buffer => bytes;

/** @param patienceMs after this time without an answer, the stream counts as open */
export const attempt = (
  channel: Client,
  method: Method,
  header: string | undefined,
  fields: object,
  patienceMs: number,
): Promise<Outcome> =>
  new Promise((resolve) => {
    const metadata = new Metadata();
    if (header !== undefined) metadata.set("tswarm-forwarded", header);
    const call = channel.makeBidiStreamRequest(method.path, raw, raw, metadata);
    const timer = setTimeout(() => done(LET_IN), patienceMs);
    const done = (outcome: Outcome) => {
      clearTimeout(timer);
      resolve(outcome);
      call.cancel();
    };
    call.on("data", () => done(LET_IN));
    call.on("error", (error: ServiceError) => done(outcomeOf(error)));
    call.on("end", () => done(LET_IN));
    call.write(encode(method.definition, fields));
    if (!method.definition.requestStream) call.end();
  });
