// Fuzz targets for packets from the network.
import { seededRandom } from "#base/testing/seeded-random.ts";
import { dhcpClient } from "#net/dhcp/client.ts";
import { newClient } from "#net/dhcp/client-state.ts";
import { dhcp6Client } from "#net/dhcp/client6.ts";
import { duidOf, encodeOptions, messageFrame, OPTION6, TYPE6 } from "#net/dhcp/message6.ts";
import { answer } from "#net/dhcp/testing/server.ts";
import type { Target } from "#test-cluster/faults/fuzz/target.ts";

const MAC = "02:00:00:00:00:07";
const client = dhcpClient({
  mac: MAC,
  clientId: Uint8Array.of(1, 2, 0, 0, 0, 0, 7),
  hostname: "web-1",
  sharesMac: true,
});
const moment = { nowMs: 0, random: seededRandom(1) };
const asking = client.onTime(newClient(moment), moment);
const offer = answer(asking.frames[0]!, { type: "OFFER" });
const requesting = client.onFrame(asking.state, offer, moment);

const client6 = dhcp6Client({ mac: MAC, linkLocal: "fe80::7", clientId: MAC, hostname: "web-1" });
const asking6 = client6.onTime(newClient(moment), moment);
/** An ADVERTISE for this client. */
const advertise = messageFrame(MAC, "fe80::1", {
  type: TYPE6.ADVERTISE,
  xid: asking6.state.xid & 0xff_ffff,
  options: [
    [OPTION6.CLIENT_ID, duidOf(MAC)],
    [OPTION6.SERVER_ID, duidOf(MAC)],
    [
      OPTION6.ASSOCIATION,
      Uint8Array.of(...new Uint8Array(12), ...encodeOptions([[OPTION6.ADDRESS, new Uint8Array(24)]])),
    ],
  ],
});
// To the port of clients.
advertise.set([546 >> 8, 546 & 0xff], 56);

export const netTargets: readonly Target[] = [
  {
    name: "DHCP messages",
    inputs: 50_000,
    open: async () => ({
      samples: [
        offer,
        answer(requesting.frames[0]!, { type: "ACK", options: { 121: [24, 10, 0, 0, 192, 0, 2, 1], 52: [3] } }),
        answer(requesting.frames[0]!, { type: "NAK" }),
      ],
      run: (input) => {
        for (const { state } of [asking, requesting]) client.onFrame(state, input, moment);
      },
    }),
  },
  {
    name: "DHCP messages for IPv6",
    inputs: 60_000,
    open: async () => ({
      samples: [advertise],
      run: (input) => client6.onFrame(asking6.state, input, moment),
    }),
  },
];
