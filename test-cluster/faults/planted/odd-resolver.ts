// A DNS server with one defect. It has one IPv4 address for all names: node odd-resolver.ts ADDRESS DEFECT
import { createSocket } from "node:dgram";

const [address = "", defect] = process.argv.slice(2);
const [TYPE_A, TYPE_NS, TYPE_CNAME, FORMERR, SERVFAIL] = [1, 2, 5, 1, 2];
const CHECKING_DISABLED = 0x10;

const record = (type: number, data: number[]): number[] => [
  0xc0,
  12,
  0,
  type,
  0,
  1,
  0,
  0,
  0,
  0,
  0,
  data.length,
  ...data,
];
const ADDRESS = record(TYPE_A, address.split(".").map(Number));
const OTHER_NAME = [...Buffer.from("\x03old\x07example\0")];

const answerTo = (query: Buffer): Buffer | undefined => {
  const question = query.subarray(12, query.indexOf(0, 12) + 5);
  const reply = (flags: number, ...sections: number[][]): Buffer => {
    const counts = [0, 1, 2].flatMap((i) => [0, sections[i]?.length ? 1 : 0]);
    return Buffer.of(...query.subarray(0, 2), 0x81, flags, 0, 1, ...counts, ...question, ...sections.flat());
  };
  const hasEdns = query[11] !== 0;
  if (defect === "drops-edns" && hasEdns) return undefined;
  if (defect === "rejects-edns" && hasEdns) return reply(0x80 | FORMERR);
  if (defect === "dnssec" && !(query[3]! & CHECKING_DISABLED)) return reply(0x80 | SERVFAIL);
  if (defect === "referral") return reply(0, [], record(TYPE_NS, OTHER_NAME), ADDRESS);
  if (defect === "cname") return reply(0x80, record(TYPE_CNAME, OTHER_NAME));
  return reply(0x80, question.at(-3) === TYPE_A ? ADDRESS : []);
};

const socket = createSocket("udp4", (query, client) => {
  const answer = answerTo(query);
  if (answer !== undefined) socket.send(answer, client.port, client.address);
}).bind(53, address);
