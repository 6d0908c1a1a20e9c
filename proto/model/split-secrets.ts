// After a failed deployment, a database may keep a new password while its clients have returned to the former one.

type User = { readonly name: string; readonly secretVersions?: Readonly<Record<string, string>> | undefined };

export type SplitSecret<U> = {
  readonly secret: string;
  readonly users: readonly U[];
  /** Such as "one in db, another in api and web". */
  readonly values: string;
};

/** The secrets of which these services have different versions. */
export const splitSecrets = <U extends User>(services: readonly U[]): SplitSecret<U>[] => {
  const uses = services.flatMap((user) =>
    Object.entries(user.secretVersions ?? {}).map(([secret, version]) => ({ secret, version, user })),
  );
  return [...Map.groupBy(uses, ({ secret }) => secret)].flatMap(([secret, all]) => {
    const groups = [...Map.groupBy(all, ({ version }) => version).values()];
    if (groups.length < 2) return [];
    const names = groups.map((same) => same.map(({ user }) => user.name).sort());
    const lists = names.map((same) => same.join(" and ")).sort();
    return { secret, users: all.map(({ user }) => user), values: `one in ${lists.join(", another in ")}` };
  });
};
