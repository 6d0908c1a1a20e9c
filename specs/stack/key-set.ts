// The type of the tables of supported, ignored and refused keys.

export type Keys<K extends string> = {
  /** The name of the mapping in messages and in the reference. */
  readonly name: string;
  readonly supported: Readonly<Record<K, true>>;
  /** Keys that have no effect in Docker Swarm either. They cause a warning. */
  readonly ignored?: readonly string[];
  /** Keys of Compose that are not supported, with the remedy. They cause an error. */
  readonly refused?: Readonly<Record<string, string>>;
};

export const keys = <const K extends string>(
  name: string,
  supported: readonly K[],
  rest: Pick<Keys<K>, "ignored" | "refused"> = {},
): Keys<K> => ({
  name,
  supported: Object.fromEntries(supported.map((key) => [key, true])) as Record<K, true>,
  ...rest,
  // A key is no longer ignored as soon as it has a row in the table of settings.
  ignored: rest.ignored?.filter((key) => !supported.includes(key as K)) ?? [],
});
