import type { RemovedTogether } from "#proto/gen/control.ts";
import { isOpeningRefusal } from "#proto/model/opening.ts";
import { isObjectError } from "#tsctl/output/each.ts";

/**
 * Returns a function to call with each of `refs` in turn. If a removal would open a route, it is tried together with all later
 * ones, since they may have the routes that would take over. If that fails too, the first refusal is thrown.
 */
export const removingTogether = (
  refs: readonly string[],
  remove: (ref: string, together?: RemovedTogether) => Promise<void>,
): ((ref: string) => Promise<void>) => {
  const later = [...refs];
  let areAllRemoved = false;
  return async (ref) => {
    later.shift();
    if (areAllRemoved) return;
    await remove(ref).catch(async (refusal) => {
      if (!isOpeningRefusal(refusal) || later.length === 0) throw refusal;
      await remove(ref, { refs: [...later] }).catch((error) => {
        throw isObjectError(error) ? refusal : error;
      });
      areAllRemoved = true;
    });
  };
};
