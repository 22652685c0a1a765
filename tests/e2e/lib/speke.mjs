// A stand-in for a key server.

export const KEY = '0f0e0d0c0b0a09080706050403020100';

/** Fills in a CPIX request. */
export function answerCpix({ body }) {
  const secret = `<cpix:Data><pskc:Secret><pskc:PlainValue>${Buffer.from(KEY, 'hex').toString('base64')}</pskc:PlainValue></pskc:Secret></cpix:Data>`;
  const fairPlay = Buffer.from('#EXT-X-KEY:METHOD=SAMPLE-AES,URI="skd://vendor.test/42"').toString('base64');
  return {
    body: body
      .replace(/(<cpix:ContentKey [^>]*)\/>/, `$1>${secret}</cpix:ContentKey>`)
      .replace(
        /(systemId="94ce[^>]*><cpix:HLSSignalingData playlist="media")\/>/,
        `$1>${fairPlay}</cpix:HLSSignalingData>`,
      ),
  };
}
