/**
 * The TCP ports on which a node offers a volume that it moves, and which the tunnel between nodes therefore admits.
 * By default, Linux gives only lower ones to clients and to servers that ask for any port.
 */
export const MOVE_PORTS = { first: 61_800, last: 61_863 } as const;
