// The calls of the Control API for users.
import { trustedDigests } from "#control-plane/nodes/identity/issuing-ca.ts";
import {
  allUsers,
  createUser,
  removeUser,
  updateUser,
  withoutCredential,
} from "#control-plane/operations/cluster/users.ts";
import { userWarnings } from "#control-plane/operations/services/user-warnings.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { User } from "#proto/gen/types.ts";
import { ROOT, userName } from "#proto/model/user.ts";
import { normalizeGrant } from "#specs/grants.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

export const userHandlers = ({ state, read, writeAlone }: StateAccess, replicated: Pick<ReplicatedState, "write">) =>
  ({
    async createUser(request, call) {
      const user = await writeAlone(call, (tx, ctx) => withoutCredential(createUser(tx, ctx, request)));
      return { user, warnings: userWarnings(state, user.spec!.stacks, user.spec!.grants) };
    },
    async updateUser(request, call) {
      const user = await writeAlone(call, (tx, ctx) => withoutCredential(updateUser(tx, ctx, request)));
      return { user, warnings: userWarnings(state, request.addStacks, request.addGrants.map(normalizeGrant)) };
    },
    async removeUser({ name }, call) {
      await writeAlone(call, (tx) => removeUser(tx, name));
      return {};
    },
    listUsers: () =>
      read((tx) => ({ users: allUsers(tx).map(withoutCredential), caDigests: trustedDigests(tx.cluster()!) })),
    getCaller: (_, { account }) =>
      read((tx) => {
        const user = allUsers(tx).find((each) => userName(each) === account);
        return { user: user ? withoutCredential(user) : User.fromPartial({ spec: { name: ROOT, role: "admin" } }) };
      }),
    async recordEvent(event) {
      await replicated.write(() => {}, { events: [event] });
      return {};
    },
  }) satisfies ControlHandlers;
