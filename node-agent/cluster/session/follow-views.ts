// Gives the node views to the parts of the agent that act on them, in order.
import { unknownView, type View } from "#node-agent/cluster/session/view.ts";
import type { ViewStore } from "#node-agent/cluster/session/view-store.ts";
import type { Assignments } from "#proto/gen/dispatcher.ts";

export type ViewFollower = {
  /** Acts on a message of a manager. `applied` is called when the kernel and DNS are up to date. */
  apply(message: Assignments, applied: () => void): void;
  /**
   * Continues with the last view of the agent's previous process, so that tasks are managed even while no manager can be
   * reached. Without effect after the first call or the first message.
   * @param isMember if not, all tasks end: no user could stop them, and the node's former cluster has replaced them
   */
  resume(isMember: boolean): void;
  /** Before `resume`: the view that it would continue with, if any. */
  saved(): View | undefined;
};

/**
 * @param act applies a view, and calls `applied` then
 * @param withRecords corrects the saved view by the records of the tasks. Returns undefined if it must not be used
 */
export const followViews = (
  kept: Pick<ViewStore, "current" | "apply" | "correct" | "forget">,
  act: (view: View, applied: () => void) => void,
  withRecords: (saved: View) => View | undefined = (saved) => saved,
): ViewFollower => {
  let isResumed = false;
  const saved = (): View | undefined => (kept.current() === unknownView ? undefined : withRecords(kept.current()));
  const resume = (isMember: boolean): void => {
    if (isResumed) return;
    isResumed = true;
    if (!isMember) {
      kept.forget();
      act(kept.current(), () => {});
      return;
    }
    const view = saved();
    if (view === undefined) return;
    kept.correct(view);
    act({ ...view, isSaved: true }, () => {});
  };
  return {
    resume,
    saved,
    apply(message, applied) {
      // The first message may remove tasks and networks. To release their leases, for example, the agent must know them.
      resume(true);
      act(kept.apply(message), applied);
    },
  };
};
