// Puts SCTE-35 sections, ID3 and KLV into an MPEG-TS file that ffmpeg has written.

const PACKET_BYTES = 188;
const PMT_PID = 0x1000;
const CUE_PID = 0x1f4;

function crc(bytes) {
  const sum = bytes.reduce((before, byte) => {
    let value = before ^ (byte << 24);
    for (let bit = 0; bit < 8; bit += 1) value = value < 0 ? (value << 1) ^ 0x04c11db7 : value << 1;
    return value;
  }, -1);
  return Buffer.from([sum >> 24, sum >> 16, sum >> 8, sum]);
}

const packetOf = (header, section) =>
  Buffer.concat([header, Buffer.of(0), section, Buffer.alloc(PACKET_BYTES, 0xff)], PACKET_BYTES);

const pidOf = (packet) => packet.readUInt16BE(1) & 0x1fff;
const registration = (name) => [5, 4, ...Buffer.from(name)];
const entry = (type, pid, descriptors = []) => [
  type,
  0xe0 | (pid >> 8),
  pid & 0xff,
  0xf0,
  descriptors.length,
  ...descriptors,
];

/** Adds descriptors of the program and entries of streams to a PMT. */
function withStreams(packet, descriptors, entries) {
  const old = packet.subarray(5, 5 + 3 + packet[7] - 4);
  const section = Buffer.concat([
    old.subarray(0, 10),
    Buffer.from([0xf0, descriptors.length, ...descriptors]),
    old.subarray(12),
    Buffer.from(entries),
  ]);
  section[2] = section.length + 4 - 3;
  return packetOf(packet.subarray(0, 4), Buffer.concat([section, crc(section)]));
}

function packetsOf(file, descriptors, entries) {
  return Array.from({ length: file.length / PACKET_BYTES }, (_, at) =>
    file.subarray(at * PACKET_BYTES, (at + 1) * PACKET_BYTES),
  ).map((packet) => (pidOf(packet) === PMT_PID ? withStreams(packet, descriptors, entries) : packet));
}

/** Puts a tag and a KLV packet before every tenth frame, with its time. */
export function addMetadata(file, { id3, klv }) {
  const ofId3 = Buffer.from('\x26\x0d\xff\xffID3 \xffID3 \0\x0f', 'latin1');
  const packets = packetsOf(file, [], [...entry(0x15, 0x110, ofId3), ...entry(6, 0x111, registration('KLVA'))]);
  const starts = packets.filter((one) => pidOf(one) === 0x100 && one[1] & 0x40).filter((_, at) => at % 10 === 0);
  for (const [count, start] of starts.entries()) {
    const pts = start.subarray(start.indexOf(Buffer.of(0, 0, 1, 0xe0)) + 9).subarray(0, 5);
    for (const [at, data] of [id3, klv].entries()) {
      const pes = [0, 0, 1, 0xbd, 0, data.length + 8, 0x84, 0x80, 5, ...pts, ...data];
      const header = [0x47, 0x41, 0x10 + at, 0x30 | (count % 16), 183 - pes.length, 0];
      packets.splice(
        packets.indexOf(start),
        0,
        Buffer.from([...header, ...Buffer.alloc(182 - pes.length, 0xff), ...pes]),
      );
    }
  }
  return Buffer.concat(packets);
}

/** `cues` are pairs of a position in the file, from 0 to 1, and a section. */
export function addCues(file, cues) {
  const packets = packetsOf(file, registration('CUEI'), entry(0x86, CUE_PID));
  for (const [count, [position, section]] of cues.entries()) {
    const header = Buffer.from([0x47, 0x40 | (CUE_PID >> 8), CUE_PID & 0xff, 0x10 | count]);
    packets.splice(Math.floor(position * packets.length), 0, packetOf(header, section));
  }
  return Buffer.concat(packets);
}
