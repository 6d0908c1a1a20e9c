// Applies the table of methods.ts to the calls of users (docs/design/access.md).
import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import type { LimitedCall, Limits } from "#control-plane/api/control/handlers/limits.ts";
import { createCallLimit } from "#control-plane/nodes/identity/call-limit.ts";
import type { State } from "#control-plane/state/types.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { User } from "#proto/gen/types.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { hasRole, type Role, userName } from "#proto/model/user.ts";
import type { MethodDefinition, RpcDefinition } from "#proto/rpc/definition.ts";
import type { Handlers, RpcContext, UserAccess, UserClaim } from "#proto/rpc/server.ts";
import { admitWrites } from "./admit.ts";
import type { Audit } from "./audit.ts";
import { type CallEvent, eventOfCall, isRefusalRecorded } from "./audited-calls.ts";
import { createAuthenticator, followUser, presentUser, type TokenCheck, userOfToken } from "./authenticate.ts";
import { needsGrant, needsRole, refusal } from "./refusal.ts";
import type { Asking, Rows } from "./rules.ts";
import { Scope } from "./scope.ts";
import { View } from "./view.ts";

export type GateOptions = {
  readonly replicated: Pick<ReplicatedState, "state" | "barrier">;
  readonly clock: Clock;
  readonly audit: Audit;
  readonly connections: TokenCheck;
};

type Handler = (request: unknown, context: RpcContext) => unknown;
type AnyRow = "admin" | "manager" | readonly [Role, (request: unknown, next: unknown, asking: Asking) => unknown];

/** A dashboard that serves a team names the person who has signed in. That person only reads, whatever its role is. */
const asViewer = (user: User): User => ({ ...user, spec: { ...user.spec!, role: "viewer", grants: [] } });

const limitsFor = (state: State, clock: Clock, scope: Scope): Limits => ({
  // The rights of the moment count, because a request may have waited for a registry.
  admit(tx) {
    const user = presentUser(tx, scope.user.token!.credential, clock.now());
    if (!hasRole(user, "deployer")) throw refusal("user", needsRole({ user }, "change anything", "deployer"));
    admitWrites(tx, state, user);
  },
  images: {
    mayUse: (image) => scope.mayUseImage(image),
    ownsLogin: (secret) => scope.hasStack(stackOf(secret)),
    refusal: (image) => needsGrant(scope, `use ${image} of the nodes`, "image", image.split("@", 1)[0]!),
  },
  hasStack: (stack) => scope.hasStack(stack),
  ownsVolume: (name) => scope.ownsVolume(name),
  ownsImage: (name) => scope.ownsImage(name),
});

/** A scope remembers who owns which name, and a stream may last for days. */
const VIEW_MS = 1_000;

const renewedViews = (state: State, clock: Clock, user: User, hidesValues: boolean): (() => View) => {
  let last: { readonly view: View; readonly at: number } | undefined;
  return () => {
    if (last === undefined || clock.monotonic() - last.at > VIEW_MS)
      last = { view: new View(new Scope(state, user), hidesValues), at: clock.monotonic() };
    return last.view;
  };
};

/** A manager forwards all calls to the leader over one connection, which has room for 4,096. */
export const MAX_OPEN_CALLS = 256;

/** Returns a function that counts a call until it is over. It throws `unavailable` if the user has too many. */
const countCalls = (): ((user: User, over: AbortSignal) => void) => {
  const open = new Map<string, number>();
  return (user, over) => {
    const count = open.get(user.id) ?? 0;
    if (count >= MAX_OPEN_CALLS)
      throw fieldError("unavailable", "user", `${userName(user)} has ${count} open calls`, "End some of its commands");
    if (over.aborted) return;
    open.set(user.id, count + 1);
    over.addEventListener("abort", () => {
      const left = open.get(user.id)! - 1;
      if (left > 0) open.set(user.id, left);
      else open.delete(user.id);
    });
  };
};

const checkRole = (row: AnyRow | undefined, user: User, method: MethodDefinition): void => {
  if (row === undefined || row === "manager")
    throw fieldError("forbidden", "token", `no user may call ${method.name}`, "Run the command as root on the node");
  const role = row === "admin" ? row : row[0];
  if (!hasRole(user, role)) throw refusal("user", needsRole({ user }, `call ${method.name}`, role));
};

const REJECTIONS: readonly TswarmError["code"][] = ["invalid", "not_found", "conflict", "name_conflict", "unsupported"];

/** A handler that first stores its event. The event of a change would pass for its success, so a failure gets another one. */
const audited = (
  note: (action: string, reason: string) => Promise<void>,
  { action, reason }: CallEvent,
  handler: Handler,
  { responseStream }: MethodDefinition,
): Handler => {
  const fail = async (error: unknown): Promise<never> => {
    const { code } = TswarmError.from(error);
    // Other failures may have been applied, or have an event of their own.
    if (action === "change" && REJECTIONS.includes(code)) await note(action, `failed to ${reason}: ${code}`);
    throw error;
  };
  if (!responseStream)
    return (request, context) =>
      note(action, reason)
        .then(() => handler(request, context))
        .catch(fail);
  return async function* (request, context) {
    await note(action, reason);
    try {
      yield* handler(request, context) as AsyncIterable<unknown>;
    } catch (error) {
      await fail(error);
    }
  };
};

/** Returns a function that makes the `UserAccess` of a service. All services share the limits of a user. */
export const createGate = ({ replicated, clock, audit, connections }: GateOptions) => {
  const { state, barrier } = replicated;
  const authenticate = createAuthenticator(replicated, clock, connections);
  const inTurn = createCallLimit(clock);
  const count = countCalls();

  /** The caller, and the user who has signed in to its dashboard. The call ends when one of them is removed. */
  const usersOf = ({ token, viewer }: UserClaim): User[] => {
    const caller = token === undefined ? [] : [userOfToken(state, token, clock.now())];
    return viewer === undefined ? caller : [...caller, presentUser(state, viewer, clock.now())];
  };

  return <D extends RpcDefinition>(
    definition: D,
    handlers: Handlers<D>,
    rows: Rows<D>,
    needsLeader: (method: string) => boolean,
  ): UserAccess => {
    /** Resolves with a function that runs the call. */
    const prepare = async (
      name: string,
      claim: UserClaim,
      request: unknown,
      call: RpcContext,
    ): Promise<() => unknown> => {
      const method = definition.methods[name]!;
      const row = ownValue(rows as unknown as Readonly<Record<string, AnyRow>>, name);
      // This manager may not know yet that the user was removed.
      if (needsLeader(name)) await barrier();
      const [caller, signedIn] = usersOf(claim) as [User, User?];
      if (signedIn && !hasRole(caller, "admin"))
        throw refusal("user", needsRole({ user: caller }, "serve the dashboard to others"));
      const user = claim.viewer === undefined ? caller : asViewer(signedIn ?? caller);
      checkRole(row, user, method);
      const isDeployer = user.spec!.role === "deployer";
      if (!hasRole(user, "admin") && claim.viewer === undefined)
        await inTurn(method.requestStream ? {} : request, { party: `user ${userName(user)}`, signal: call.signal });
      const [input, event] = await eventOfCall(name, request);
      const plain = (handlers as Readonly<Record<string, Handler>>)[name]!;
      const handler = event ? audited((...what) => audit.note(call, user, ...what), event, plain, method) : plain;
      if (hasRole(user, "admin")) return () => handler(input, call);
      const [, limit] = row as Exclude<AnyRow, string>;
      const views = renewedViews(state, clock, user, !isDeployer && claim.viewer === undefined);
      const limited: LimitedCall = { ...call, limits: limitsFor(state, clock, views().scope) };
      const asking: Asking = {
        state,
        isDeployer,
        isRepeated: call.requestId !== undefined && state.hasApplied(call.requestId),
        get view() {
          return views();
        },
        get scope() {
          return views().scope;
        },
      };
      return () => limit(input, (checked: unknown) => handler(checked, limited), asking);
    };

    return {
      authenticate: async (token, connection, over) => count(await authenticate(token, connection), over),
      admit(name, claim, end) {
        const users = usersOf(claim);
        const user = users[0]!;
        const stops = users.map((each) => followUser(state, clock, each, end));
        const fail = async (error: unknown, call: RpcContext): Promise<never> => {
          const isRefusal = error instanceof TswarmError && error.code === "forbidden";
          if (isRefusal && isRefusalRecorded(name))
            await audit.refused(call, user, definition.methods[name]!.name, error);
          throw error;
        };
        const answer: Handler = (request, call) =>
          prepare(name, claim, request, call)
            .then((run) => run())
            .catch((error) => fail(error, call));
        const stream: Handler = async function* (request, call) {
          try {
            yield* (await prepare(name, claim, request, call))() as AsyncIterable<unknown>;
          } catch (error) {
            await fail(error, call);
          }
        };
        return {
          account: userName(user),
          handler: definition.methods[name]!.responseStream ? stream : answer,
          leave() {
            for (const stop of stops) stop();
          },
        };
      },
    };
  };
};
