// The only test files that run again after a failure. Add one only if the cause is known, and no defect of the product or the test.

const PLANTED =
  "the kernel loses random packets, so a sample of them can mislead, and an agent's periodic repair can remove a planted fault";

/** The reason for each file. */
export const SECOND_TRIES: Readonly<Record<string, string>> = {
  "test-cluster/e2e/diagnosis/planted-faults.test.ts": PLANTED,
  "test-cluster/e2e/diagnosis/planted-faults-1.long.test.ts": PLANTED,
  "test-cluster/e2e/diagnosis/planted-faults-2.long.test.ts": PLANTED,
  "test-cluster/e2e/diagnosis/planted-faults-3.long.test.ts": PLANTED,
};
