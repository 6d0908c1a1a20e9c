// Decides when a node view can be acknowledged to the manager: after an apply that started later than the view arrived,
// and that removed everything that the view no longer contains. Only the newest acknowledgement is kept, because it
// includes the earlier ones. Pure.

export type Acknowledgements = {
  /**
   * Adds a new view. `acknowledge` is called when it is applied. If the view needs changes, an apply must be scheduled
   * immediately. Otherwise `nothingToDo` must be called.
   */
  add(acknowledge: () => void): void;
  /** The last view needs no changes. It is acknowledged when no apply is in progress. */
  nothingToDo(): void;
  /** Must be called when an apply is scheduled. */
  begin(): ApplyInProgress;
};

export type ApplyInProgress = {
  /** The apply now reads the view. Views that are added later are not part of it. */
  include(): void;
  /** @param complete whether everything was removed that had to be */
  end(complete: boolean): void;
};

export const createAcknowledgements = (): Acknowledgements => {
  let waiting: (() => void) | undefined;
  let inProgress = 0;
  /** The last apply has left something in the kernel that should have been removed. */
  let incomplete = false;

  const acknowledgeWaiting = (): void => {
    const acknowledge = waiting;
    waiting = undefined;
    acknowledge?.();
  };

  return {
    add(acknowledge) {
      waiting = acknowledge;
    },
    nothingToDo() {
      if (inProgress === 0 && !incomplete) acknowledgeWaiting();
    },
    begin() {
      let included: (() => void) | undefined;
      inProgress++;
      return {
        include() {
          included = waiting;
        },
        end(complete) {
          inProgress--;
          incomplete = !complete;
          if (!complete) return;
          if (inProgress === 0 || included === waiting) acknowledgeWaiting();
          else included?.();
        },
      };
    },
  };
};
