// Starts Debian's Firefox on one page, without a driver: the page reports by itself (`reports.mjs`).
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { Program } from './processes.mjs';
import { scratchFolder } from './services.mjs';

const PREFERENCES = {
  'devtools.console.stdout.content': true,
  'media.autoplay.default': 0,
  // Candidates have real addresses, as there is nothing to resolve mDNS names.
  'media.peerconnection.ice.obfuscate_host_addresses': false,
  'network.captive-portal-service.enabled': false,
  'network.connectivity-service.enabled': false,
  'network.manage-offline-status': false,
};

/** `authority` is the file of a certificate that it trusts. Every host name has the IP address `address`. */
export function startFirefox(name, url, { authority, address, preferences: more }) {
  const profile = scratchFolder();
  const preferences = Object.entries({ ...PREFERENCES, ...more, 'network.dns.forceResolve': address });
  const lines = preferences.map(([key, value]) => `user_pref("${key}", ${JSON.stringify(value)});\n`);
  fs.writeFileSync(path.join(profile, 'user.js'), lines.join(''));
  if (authority) trust(profile, authority);
  return new Program(name, 'firefox-esr', ['--headless', '--no-remote', '--profile', profile, url], { HOME: profile });
}

function trust(profile, authority) {
  execFileSync('certutil', ['-N', '--empty-password', '-d', `sql:${profile}`]);
  execFileSync('certutil', ['-A', '-n', 'test', '-t', 'C,,', '-i', authority, '-d', `sql:${profile}`]);
}
