// The flags of V8 in which a manager differs from the agent that starts it.

/**
 * The agent runs with a small young generation, to save memory. In a manager with many nodes this would cost CPU time.
 * A larger one than this needs more memory and saves no time (`bench/managers.ts`).
 */
export const MANAGER_YOUNG_GENERATION = "--max-semi-space-size=8";

/**
 * Without this flag, V8 begins a full garbage collection whenever buffers have grown by 64 MiB, and each further buffer
 * then waits for a step of it. Messages to 1,000 agents block the event loop twice as long that way (`bench/scale.ts`).
 *
 * The manager sets it after its start. With the flag, V8 rejects the compiled code that Node.js has for its own modules.
 */
export const MANAGER_BUFFER_ACCOUNTING = "--external-memory-accounted-in-global-limit";

/**
 * For a leader with many sessions. V8 would let the heap grow to four times its live objects before a full collection. Even an
 * idle leader gets there, because what waits for an agent's next heartbeat outlives the young generation.
 */
export const LARGE_LEADER_GROWTH_PERCENT = 25;
export const LARGE_LEADER_SESSIONS = 400;
