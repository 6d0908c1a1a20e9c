// Encrypted overlays. Their VXLAN packets have a UDP port of their own for each cipher, so the kernel's IPsec policies
// select them by port, and other overlays are not affected.

/** AES-GCM in ESP (RFC 4106), with a tag of 16 bytes. */
export const CIPHERS = {
  "aes-gcm-128": { keyBytes: 16, portOffset: 1, reqid: 0x7473_0080 },
  "aes-gcm-256": { keyBytes: 32, portOffset: 2, reqid: 0x7473_0100 },
} as const;

export type Cipher = keyof typeof CIPHERS;
export const CIPHER_NAMES = Object.keys(CIPHERS) as readonly Cipher[];

/** The salt that follows the key (RFC 4106 section 8.1). */
export const SALT_BYTES = 4;

/** The first SPI that is not reserved (RFC 4303 section 2.1). */
export const FIRST_SPI = 256;

const LAST_PORT = 65_535;

/** After the last port follows the first. */
const portAfter = (port: number, offset: number): number => ((port + offset - 1) % LAST_PORT) + 1;

/** The UDP port of overlays with this cipher; undefined: without encryption. */
export const overlayPort = (dataPathPort: number, cipher: Cipher | undefined): number =>
  cipher === undefined ? dataPathPort : portAfter(dataPathPort, CIPHERS[cipher].portOffset);

const NAT_PORT_OFFSET = 3;

/** The UDP port for the ESP packets of nodes behind NAT. */
export const natPort = (dataPathPort: number): number => portAfter(dataPathPort, NAT_PORT_OFFSET);

/** The UDP port of the WireGuard tunnels between nodes. */
export const tunnelPort = (dataPathPort: number): number => portAfter(dataPathPort, NAT_PORT_OFFSET + 1);

/** The UDP port that VPN clients dial. */
export const vpnPort = (dataPathPort: number): number => portAfter(dataPathPort, NAT_PORT_OFFSET + 2);

/** All UDP ports on which nodes receive packets of overlays. */
export const overlayPorts = (dataPathPort: number): readonly number[] => [
  dataPathPort,
  ...CIPHER_NAMES.map((cipher) => overlayPort(dataPathPort, cipher)),
  natPort(dataPathPort),
];

/**
 * Priorities of our IPsec policies. The kernel applies the one with the lowest number. They come before those of other
 * programs, which could let the packets pass without encryption.
 */
export const POLICY_PRIORITY = { peer: 144, otherwise: 145 } as const;

/** In the errors of an apply, this stands for the link if IPsec could not be configured. */
export const ESP_LINK = "esp";
