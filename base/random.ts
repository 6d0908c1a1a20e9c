/** A source of random numbers. It is an interface so that simulators can use a seeded one. */
export type Random = {
  /** Returns an integer in [0, below). */
  int(below: number): number;
  /** Returns a number in [0, 1). */
  float(): number;
};
