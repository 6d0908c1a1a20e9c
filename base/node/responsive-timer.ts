const STEP_MS = 100;

/**
 * Calls back after `ms` in which this process was responsive: a blocked turn of the event loop counts as 100 ms at most.
 * A plain timer would expire before the process reads the answer that has arrived meanwhile. The returned function
 * cancels the call.
 */
export const afterResponsiveTime = (ms: number, callback: () => void): (() => void) => {
  let timer: NodeJS.Timeout;
  const wait = (leftMs: number): void => {
    timer = leftMs > STEP_MS ? setTimeout(wait, STEP_MS, leftMs - STEP_MS) : setTimeout(callback, leftMs);
  };
  wait(ms);
  return () => clearTimeout(timer);
};
