/** Why a service has replaced a task that ended without an error. */
export const PROGRAM_ENDED = "the program has ended with exit code 0. If it should end, use the mode replicated-job";
