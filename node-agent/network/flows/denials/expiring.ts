// A map that forgets its oldest entries, by their age and by their number.

export type Expiring<V> = {
  set(key: string, value: V): void;
  get(key: string): V | undefined;
  delete(key: string): void;
  /** The oldest comes first. */
  values(): V[];
};

export const createExpiring = <V>(monotonic: () => number, lifeMs: number, most = 4_096): Expiring<V> => {
  const entries = new Map<string, { readonly value: V; readonly until: number }>();
  const current = (): typeof entries => {
    for (const [key, { until }] of entries) {
      if (entries.size <= most && until > monotonic()) break;
      entries.delete(key);
    }
    return entries;
  };
  return {
    set(key, value) {
      entries.delete(key);
      current().set(key, { value, until: monotonic() + lifeMs });
    },
    get: (key) => current().get(key)?.value,
    delete: (key) => void entries.delete(key),
    values: () => [...current().values()].map(({ value }) => value),
  };
};
