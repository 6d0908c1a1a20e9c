// Decides who watches whom. The nodes form a ring in the order of their ids, and each one watches the next few. So the cost for a
// node is constant, a change affects only its neighbours, and a new leader arrives at the same ring.

/** The number of nodes that watch a node. */
export const WITNESSES = 3;

export class WitnessRing {
  readonly #ids: string[] = [];

  get size(): number {
    return this.#ids.length;
  }

  has(nodeId: string): boolean {
    return this.#ids[this.#position(nodeId)] === nodeId;
  }

  add(nodeId: string): void {
    if (!this.has(nodeId)) this.#ids.splice(this.#position(nodeId), 0, nodeId);
  }

  delete(nodeId: string): void {
    if (this.has(nodeId)) this.#ids.splice(this.#position(nodeId), 1);
  }

  watchedBy(nodeId: string): string[] {
    return this.#neighbours(nodeId, 1);
  }

  witnessesOf(nodeId: string): string[] {
    return this.#neighbours(nodeId, -1);
  }

  #neighbours(nodeId: string, direction: 1 | -1): string[] {
    if (!this.has(nodeId)) return [];
    const position = this.#position(nodeId);
    const length = Math.min(WITNESSES, this.size - 1);
    return Array.from({ length }, (_, i) => this.#ids.at((position + direction * (i + 1)) % this.size)!);
  }

  /** The index at which the id is, or would be. */
  #position(nodeId: string): number {
    let [low, high] = [0, this.size];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#ids[middle]! < nodeId) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
