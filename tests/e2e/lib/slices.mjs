// H.264 and H.265 with header syntax that x264 and x265 never write. The slices' data is filler, so it does not decode.

/** A NAL unit in Annex B from its fields: `WIDTH:VALUE`, or the value of an Exp-Golomb code. `|` only groups them. */
function unit(fields, fillerBytes = 0) {
  const bitsOf = (field) => {
    const [first, value] = field.split(':').map(Number);
    const code = (first + 1).toString(2);
    return value === undefined ? code.padStart(2 * code.length - 1, '0') : value.toString(2).padStart(first, '0');
  };
  const bytes = [0, 0, 0, 1];
  for (const bits of `${fields
    .match(/[\d:]+/g)
    .map(bitsOf)
    .join('')}1`.match(/.{1,8}/g)) {
    const byte = Number.parseInt(bits.padEnd(8, '0'), 2);
    if (byte <= 3 && bytes.at(-1) === 0 && bytes.at(-2) === 0) bytes.push(3);
    bytes.push(byte);
  }
  return Buffer.concat([Buffer.from(bytes), Buffer.alloc(fillerBytes, 0x55)]);
}

const times = (count, make) => Array.from({ length: count }, (_, at) => make(at + 1)).flat();

/** A group of 30 frames with up to 15 references, each with weights. Its picture parameter set changes halfway. */
export function rareH264() {
  const sps = '8:103 8:77 8:0 8:30 0 | 1 | 1 1:0 0 0 1 3 | 16 1:0 19 11 1:1 1:1 1:0 1:0';
  const pps = (deblocks) => `8:104 0 0 1:1 1:1 0 | 0 0 1:1 2:1 | 0 0 0 | 1:${deblocks} 1:0 1:0`;
  const frame = (number) => {
    const weights = `1:1 ${number * 8} 200 1:1 90 90 90 90 `.repeat((number % 15) + 1);
    const references = `1:1 ${number % 15} | 1:1 0 2 2 1 3 | 5 5 ${weights} | 1:1 3 1 1 4 1 0`;
    const end = `1 ${number} | ${number < 15 ? '0 2 2' : ''}`;
    const slices = [0, 120].map((first) =>
      unit(`8:65 ${first} 0 0 5:${number} 0 0 | ${references} | ${end}`, 3 * number),
    );
    return number === 15 ? [unit(pps(0)), ...slices] : slices;
  };
  return Buffer.concat([unit(sps), unit(pps(1)), unit('8:101 0 7 0 5:0 0 0 0 | 2:0 0 1', 900), ...times(29, frame)]);
}

/** A group of 30 frames with tiles, dependent segments, long-term references and changed lists. */
export function rareH265() {
  const profile = '8:1 32:1610612736 32:0 16:0 8:93';
  const vps = `16:16385 4:0 2:3 6:0 3:0 1:1 16:65535 ${profile} 1:1 5 0 0 6:0 0 1:0 1:0`;
  const sps = `16:16897 4:0 3:0 1:1 ${profile} | 0 1 320 192 1:0 0 0 4 | 1:1 5 0 0 | 0 1 0 2 0 0 | 1:0 1:0 1:1 1:0
    | 2 | 2 0 0 1:1 0 1:1 | 1:1 1:1 0 1:1 1:0 1:1 1:1 | 1:1 2 8:1 1:1 8:2 1:0 | 1:1 1:0 1:0 1:0`;
  const pps = `16:17409 0 0 1:1 1:1 3:2 1:0 1:1 0 0 | 0 1:0 1:1 1:1 0 0 0 1:1 | 1:0 1:0 1:0
    | 1:1 1:0 1 1 1:0 4 4 1:1 | 1:1 | 1:1 1:1 1:1 | 1:0 1:1 0 1:1 | 1:0`;
  const frame = (number) => {
    const shortTerm = number % 2 ? '1:1 1:1' : '1:0 1:1 1 1:1 0 1:1 1:0 1:0 1:1';
    const first = `16:513 1:1 0 | 2:0 0 1:1 8:${number} ${shortTerm} | 1 1 1:0 1:0 8:3 1:0 1:1 2 | 1:1 2:0
      | 1:1 2 1 1:1 2:0 2:1 2:2 1:0 | 1:0 1:1 1:0 1 | 0 | ${number} 0 0 | 1:1 1:0 1 1 1:1 | 1 ${number} ${number + 1}:1 | 0`;
    const dependent = `16:513 1:0 0 1:1 8:100 | 0 | ${3 * number} ${'8:7 '.repeat(3 * number)}`;
    return [unit(first, 3 * number), unit(dependent, 200)];
  };
  const keyframe = unit('16:9729 1:1 1:0 0 | 2:0 2 1:1 | 2:0 | 0 0 0 1:0 | 0 | 0', 900);
  return Buffer.concat([unit(vps), unit(sps), unit(pps), keyframe, ...times(29, frame)]);
}
