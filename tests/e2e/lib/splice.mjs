// Puts SCTE-35 sections into an MPEG-TS file that ffmpeg has written.

const [PACKET_BYTES, PMT_PID, CUE_PID] = [188, 0x1000, 0x1f4];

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

/** Adds the stream of cues to a PMT, with the registration that marks a program as having one. */
function withCueStream(packet) {
  const old = packet.subarray(5, 5 + 3 + packet[7] - 4);
  const section = Buffer.concat([
    old.subarray(0, 10),
    Buffer.from([0xf0, 6, 5, 4]),
    Buffer.from('CUEI'),
    old.subarray(12),
    Buffer.from([0x86, 0xe0 | (CUE_PID >> 8), CUE_PID & 0xff, 0xf0, 0]),
  ]);
  section[2] = section.length + 4 - 3;
  return packetOf(packet.subarray(0, 4), Buffer.concat([section, crc(section)]));
}

/** `cues` are pairs of a position in the file, from 0 to 1, and a section. */
export function addCues(file, cues) {
  const packets = Array.from({ length: file.length / PACKET_BYTES }, (_, at) =>
    file.subarray(at * PACKET_BYTES, (at + 1) * PACKET_BYTES),
  ).map((packet) => ((packet.readUInt16BE(1) & 0x1fff) === PMT_PID ? withCueStream(packet) : packet));
  for (const [count, [position, section]] of cues.entries()) {
    const header = Buffer.from([0x47, 0x40 | (CUE_PID >> 8), CUE_PID & 0xff, 0x10 | count]);
    packets.splice(Math.floor(position * packets.length), 0, packetOf(header, section));
  }
  return Buffer.concat(packets);
}
