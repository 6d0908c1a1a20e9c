// Stands in for a simulator in tests of the mutation gate.
type Run = { readonly violation: { readonly property: string; readonly detail: string } | null };

export const simulate = async ({ seed }: { readonly seed: number }): Promise<Run> => {
  const isBroken = seed === 9;
  return { violation: isBroken ? { property: "nothing is broken", detail: "" } : null };
};
