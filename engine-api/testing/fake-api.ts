import { Readable } from "node:stream";
import { type FakeMethods, fakeControl, fakeService } from "#client/testing/fake-control.ts";
import type { Api, Call } from "#engine-api/http/route.ts";

/** An Api whose missing methods throw. */
export const fakeApi = ({ control, local, events }: { readonly [K in keyof Api]?: FakeMethods<Api[K]> }): Api => ({
  control: fakeControl(control),
  local: fakeService<Api["local"]>("NodeLocal", local),
  events: fakeService<Api["events"]>("EventLog", events),
});

type CallParts = Partial<Omit<Call, "request">> & { readonly request?: Partial<Call["request"]> };

/** A request of a client that never leaves. Reading a body that the test has not given throws. */
export const fakeCall = ({ request, ...parts }: CallParts = {}): Call => ({
  params: {},
  query: new URLSearchParams(),
  version: 44,
  signal: new AbortController().signal,
  request: (request ?? Object.assign(Readable.from([]), { headers: {} })) as Call["request"],
  body: () => Promise.reject(new Error("the test has no fake of Call.body")),
  ...parts,
});
