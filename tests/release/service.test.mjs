// What the package does with its service when the machine is not as a newcomer's.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import net from 'node:net';
import { test } from 'node:test';
import { until } from '../e2e/lib/wait.mjs';
import { DEBIANS, Machine } from './machine.mjs';
import { packageFor, run } from './release.mjs';

const INSTALL = 'apt-get install --yes --reinstall /srv/headwater_*.deb 2>&1';
const stateOf = (machine) => machine.run('root', 'systemctl show --value --property=ActiveState headwater');
const becomesReady = () => until('the service is ready', async () => (await fetch('http://127.0.0.1:8080/readyz')).ok);

for (const debian of Object.keys(DEBIANS)) {
  const boot = (t) => Machine.boot(t, debian, [packageFor('amd64')]);

  test(`on Debian ${debian}, a service whose port is taken is reported, and starts once the port is free`, async (t) => {
    const machine = await boot(t);
    const other = net.createServer().listen(8080, '127.0.0.1');
    await once(other, 'listening');
    const printed = machine.run('root', INSTALL);
    other.close();
    assert.match(printed, /the service cannot start.*journalctl/);
    assert.doesNotMatch(printed, /console is at/);
    await becomesReady();
  });

  test(`on Debian ${debian}, a masked or stopped service stays so, and a removed one returns`, async (t) => {
    const machine = await boot(t);
    machine.run('root', 'systemctl mask headwater');
    assert.match(machine.run('root', INSTALL), /the service was not started/);
    assert.equal(stateOf(machine), 'inactive');
    machine.run('root', 'systemctl unmask headwater && systemctl enable --now headwater');
    await becomesReady();

    machine.run('root', 'systemctl stop headwater');
    machine.run('root', INSTALL);
    assert.equal(stateOf(machine), 'inactive');

    machine.run('root', 'apt-get remove --yes headwater');
    assert.match(machine.run('root', INSTALL), /console is at/);
    assert.match(machine.run('root', 'apt-get purge --yes headwater'), /stay in \/var\/lib\/headwater/);
    assert.match(machine.run('root', INSTALL), /console is at/);
  });

  test(`on Debian ${debian}, a package that is installed into a machine's image starts at its boot`, async (t) => {
    const machine = await boot(t);
    await machine.shutDown();
    assert.match(run('chroot', machine.root, 'sh', '-c', INSTALL), /systemd does not run here/);
    await machine.start();
    await becomesReady();
  });
}
