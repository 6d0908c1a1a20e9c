/** What to do with a manager whose log can't be used. It then joins the quorum again with an empty one. */
export const REJOIN =
  "Run `tsctl node demote` and then `tsctl node promote` for this node on another manager. " +
  "If it is the only manager, use `tsctl cluster restore`.";
