// A certificate for a host name or an IP address, from an authority of its own.
import { execFileSync } from 'node:child_process';
import { X509Certificate, createHash } from 'node:crypto';
import fs from 'node:fs';
import { isIP } from 'node:net';
import path from 'node:path';
import { scratchFolder } from './services.mjs';

/** Returns the files, the node's settings for them, and the hash by which Chromium is told to trust the key. */
export function certificateFor(host) {
  const folder = scratchFolder();
  const make = (name, options) => {
    const words = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=${name}`;
    execFileSync('openssl', `${words} -keyout ${name}.key -out ${name}.pem ${options}`.trim().split(' '), {
      cwd: folder,
      stdio: 'pipe',
    });
    return [`${name}.pem`, `${name}.key`].map((file) => path.join(folder, file));
  };
  const [authority] = make('authority', '');
  const extensions = `-addext subjectAltName=${isIP(host) ? 'IP' : 'DNS'}:${host} -addext basicConstraints=CA:FALSE`;
  const [certificate, key] = make('node', `-CA authority.pem -CAkey authority.key ${extensions}`);
  const { publicKey } = new X509Certificate(fs.readFileSync(certificate));
  return {
    authority,
    env: { HEADWATER_HTTP__TLS__CERTIFICATE: certificate, HEADWATER_HTTP__TLS__KEY: key },
    spki: createHash('sha256')
      .update(publicKey.export({ type: 'spki', format: 'der' }))
      .digest('base64'),
  };
}
