/** The Debian package on a systemd machine that already runs two nodes from cluster/systemd/quorate@.service. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { version } from '../../src/common/version.ts';
import { archiveSettings, checkArchiveSearch } from './archive-search.ts';
import { DebianMachine } from './debian-machine.ts';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { TrafficGenerator } from '../support/traffic.ts';
import { findFreeBasePort } from '../system/bootstrap-process.ts';
import { distDir, runSmokeTest, createTempDirectory } from './packages.ts';

const ids = ['n1', 'n2', 'n3'];
const arch = process.arch === 'arm64' ? 'arm64' : 'amd64';

/** Returns the mounts for the package in dist/, a newer package, and the unpacked tarball. */
function preparePackages(): Readonly<Record<string, string>> {
  const directory = createTempDirectory();
  const archive = `quorate-${version}-linux-${arch}`;
  execFileSync('tar', ['-xzf', join(distDir, `${archive}.tar.gz`), '-C', directory]);
  const environment = { ...process.env, VERSION: '99', DPKG_DEB_COMPRESSOR_TYPE: 'none' };
  execFileSync(join(distDir, '../packaging/deb.sh'), [join(directory, archive), arch, directory], { env: environment });
  return { '/old': distDir, '/new': directory, '/opt/quorate': join(directory, archive) };
}
const oldPackage = `/old/quorate_${version.replace('-', '~')}_${arch}.deb`;
const newPackage = `/new/quorate_99_${arch}.deb`;

test('the packaged executable runs three nodes', async () => {
  const directory = createTempDirectory();
  const name = `quorate_${version.replace('-', '~')}_${arch}.deb`;
  execFileSync('dpkg-deb', ['--extract', join(distDir, name), directory]);
  await runSmokeTest(join(directory, 'usr/bin/quorate'), { PATH: '/usr/bin:/bin' });
});

const isRoot = process.getuid?.() === 0;
if (!isRoot) console.log('The Debian package installation tests are skipped: they need root.');

test.skipIf(!isRoot)('the package can be installed, upgraded under load, removed and purged', async () => {
  const machine = await DebianMachine.boot(preparePackages());
  const run = async (script: string): Promise<string> => {
    const { code, text } = await machine.run(script);
    expect(code, text).toBe(0);
    return text;
  };
  const getState = async (service: string): Promise<string> =>
    (await machine.run(`systemctl is-active ${service}`)).text;
  const expectPeersActive = async (): Promise<void> =>
    expect(await getState('quorate@n2 quorate@n3')).toBe('active\nactive\n');

  const ports = await Promise.all(Array.from({ length: 9 }, async () => allocatePort()));
  const clients = ids.map((id, index) => new QuorateClient({ id, url: `http://127.0.0.1:${ports[index]}` }));
  const settings = ids.map((id, index) =>
    [
      `QUORATE_ID=${id}`,
      `QUORATE_CLUSTER=${ids.map((peer, peerIndex) => `${peer}=127.0.0.1:${ports[6 + peerIndex]}`).join(',')}`,
      `QUORATE_HTTP=127.0.0.1:${ports[index]}`,
      `QUORATE_GRPC=127.0.0.1:${ports[3 + index]}`,
    ].join('\n'),
  );
  const waitUntilReady = async (): Promise<void> => {
    for (const client of clients) await eventually(`${client.id} to be ready`, async () => client.isReady());
  };

  await run(`cp /opt/quorate/cluster/systemd/* /etc/systemd/system/ && mkdir /etc/quorate
    echo '${settings[1]}' >/etc/quorate/n2.env; echo '${settings[2]}' >/etc/quorate/n3.env
    systemctl daemon-reload && systemctl start quorate@n2 quorate@n3`);

  // Installation does not start the service. An unconfigured node reports the missing setting, and systemd does not
  // restart it.
  await run(`dpkg --install ${oldPackage}`);
  expect(await getState('quorate')).toBe('inactive\n');
  // The package creates a permanent user, although the running nodes have a dynamic user with the same name.
  await run('grep ^quorate: /etc/passwd');
  await run('systemctl start quorate');
  await eventually('the service to fail', async () => (await getState('quorate')) === 'failed\n');
  expect(await run('systemctl show --property=NRestarts,ExecMainStatus quorate')).toBe(
    'NRestarts=0\nExecMainStatus=78\n',
  );
  expect(await run('journalctl --unit=quorate --output=cat')).toContain('--id is required');
  await run(`echo '${settings[0]}' >>/etc/quorate/quorate.env; systemctl enable --now quorate`);
  await waitUntilReady();

  // The package has no conffiles, because dpkg would prompt about them and block unattended upgrades.
  expect(await run("dpkg-query --show --showformat='${Conffiles}' quorate")).toBe('');
  // Upgrade the leader. The upgrade must wait until the cluster can tolerate its restart.
  const traffic = new TrafficGenerator({ ids, clients }, 7);
  traffic.start();
  onTestFinished(async () => traffic.stop());
  // This returns 409 if n1 is already the leader.
  await clients[0]?.sendAdminRequest('POST', '/api/v1/cluster/leader', { to: 'n1' });
  await eventually('n1 to lead', async () => (await clients[0]?.fetchClusterView())?.leader === 'n1');
  await traffic.waitForAcks(100);
  const before = await run('systemctl show --property=MainPID quorate');
  // A setting that the new version rejects leaves the node running.
  const refused = await machine.run(
    `echo QUORATE_RETENTION=6m >>/etc/quorate/quorate.env; dpkg --install ${newPackage}`,
  );
  expect([refused.code, refused.text]).toEqual([1, expect.stringMatching(/6min[^]*dpkg --configure quorate/)]);
  expect(await run('systemctl show --property=MainPID quorate')).toBe(before);
  await run("sed -i '/RETENTION=6m/d' /etc/quorate/quorate.env; systemctl stop quorate@n3");
  const upgrade = run(`dpkg --install ${newPackage} >/root/log; cat /root/log`);
  await eventually('n1 to wait', async () => (await machine.run('cat /root/log')).text.includes('n1 is waiting: '));
  expect(await run('systemctl show --property=MainPID quorate')).toBe(before);
  await run('systemctl start quorate@n3');
  expect(await upgrade).toContain('n1 may stop');
  expect(await run('systemctl show --property=MainPID quorate')).not.toBe(before);
  await waitUntilReady();

  // After a restart, nodes from the template unit run as the package's user, and their files change owner.
  await expectPeersActive();
  for (const id of ['n2', 'n3']) await run(`systemctl stop quorate@${id}`);
  await run('systemctl start quorate@n2 quorate@n3');
  await waitUntilReady();
  await traffic.waitForAcks(100);
  await traffic.finish();

  // Removing or purging the package keeps the spans.
  const dataKeptMessage = 'The spans of this node are still in /var/lib/quorate/node.';
  expect(await run('dpkg --remove quorate')).toContain(dataKeptMessage);
  expect(await clients[0]?.isReady()).toBe(false);
  expect(await run('dpkg --purge quorate')).toContain(dataKeptMessage);
  await expectPeersActive();
  expect(await run('ls /etc/quorate /var/log/quorate')).toBe(
    '/etc/quorate:\nn2.env\nn3.env\n\n/var/log/quorate:\nn2\nn3\n',
  );
  await run(`dpkg --install ${newPackage}; echo '${settings[0]}' >>/etc/quorate/quorate.env; systemctl start quorate`);
  await waitUntilReady();
  await traffic.readAll(['n1']);
  traffic.check();
});

test.skipIf(!isRoot)('the service writes and searches an archive, and only root can read its settings', async () => {
  const machine = await DebianMachine.boot({ '/old': distDir });
  const [http, grpc, peer] = await Promise.all(Array.from({ length: 3 }, async () => allocatePort()));
  const settings = Object.entries({
    ...archiveSettings,
    QUORATE_ID: 'n1',
    QUORATE_CLUSTER: `n1=127.0.0.1:${peer}`,
    QUORATE_HTTP: `127.0.0.1:${http}`,
    QUORATE_GRPC: `127.0.0.1:${grpc}`,
    QUORATE_ARCHIVE: '/srv/quorate-archive',
  }).map(([name, value]) => `${name}=${value}`);
  const installed = await machine.run(`dpkg --install ${oldPackage} >/dev/null &&
    install --directory --owner=quorate /srv/quorate-archive && echo '${settings.join('\n')}' >>/etc/quorate/quorate.env &&
    systemctl start quorate && stat --format='%a %U' /etc/quorate/quorate.env`);
  expect(installed).toMatchObject({ code: 0, text: '600 root\n' });
  await checkArchiveSearch(`http://127.0.0.1:${http}`);
});

test.skipIf(!isRoot)(
  'the directory of `quorate init` starts the services, and replaces no other settings',
  async () => {
    const machine = await DebianMachine.boot({ '/old': distDir });
    const flags = `--retention 7d --archive /mnt/archive --backup /mnt/backup --base-port ${await findFreeBasePort()}`;
    // The minimal machine has no /etc/hosts, so the node cannot listen on localhost.
    const unresolved = await machine.run(`set -e; dpkg --install ${oldPackage}; cd /root
    quorate init localhost ${flags}; quorate-cluster/n1/start systemd`);
    expect([unresolved.code, unresolved.text]).toEqual([1, expect.stringContaining('is not a local address')]);
    const setup = await machine.run(`set -e; echo '127.0.0.1 localhost' >/etc/hosts; cd /root
    echo QUORATE_ARCHIVE_EVERY=1s >>quorate-cluster/n1/quorate.env
    quorate-cluster/n1/start systemd --update; quorate-cluster/n1/start systemd`);
    expect(setup.code, setup.text).toBe(0);
    await eventually('the backup', async () =>
      (await machine.run('. /root/quorate-cluster/cli.env && quorate cluster status')).text.includes('in /mnt/backup'),
    );
    const span = {
      traceId: '1'.repeat(32),
      spanId: '2'.repeat(16),
      name: 'pay',
      startTimeUnixNano: `${Date.now()}000000`,
    };
    const stored = await machine.run(`cd /root/quorate-cluster; . ./cli.env
    echo '${JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] })}' >/root/spans.json
    quorate import /root/spans.json --token-file applications.token`);
    expect(stored.code, stored.text).toBe(0);
    await eventually('the archive', async () => (await machine.run('find /mnt/archive')).text.includes('.parquet'));
    const listReadable = (user: string) => machine.run(`runuser -u ${user} -- find /etc/quorate -type f -readable`);
    expect((await listReadable('nobody')).text).not.toMatch(/^\/etc/m);
    expect((await listReadable('quorate')).text).not.toContain('.env');
    const other = await machine.run(
      `cd /root; quorate init localhost --retention 1d --output other; other/n1/start systemd --update`,
    );
    expect([other.code, other.text]).toEqual([1, expect.stringContaining('belongs to another node or cluster')]);
    expect((await machine.run('cmp /etc/quorate/auth.json /root/quorate-cluster/n1/auth.json')).code).toBe(0);
    const edit = await machine.run(
      `cd /root/quorate-cluster; echo 'QUORATE_RETENTION="9d"' >>n1/quorate.env; n1/start systemd`,
    );
    expect([edit.code, edit.text]).toEqual([1, expect.stringContaining('--update')]);
    expect((await machine.run('/root/quorate-cluster/n1/start systemd --update')).code).toBe(0);
    await eventually('the new retention', async () =>
      (await machine.run('. /root/quorate-cluster/cli.env && quorate cluster status')).text.includes('retention: 9d'),
    );
    // The upgrade check finds its token and CA in the settings.
    expect((await machine.run(`dpkg --install ${oldPackage}`)).text).toMatch(/n1 (may stop|is waiting)/);
  },
);

test.skipIf(!isRoot)('the gateway directory of `quorate init` makes the service a gateway', async () => {
  const machine = await DebianMachine.boot({ '/old': distDir });
  const flags = `--gateway 127.0.0.2 --retention 7d --base-port ${await findFreeBasePort()}`;
  const setup = await machine.run(`set -e; dpkg --install ${oldPackage}; cd /root
    quorate init 127.0.0.1 ${flags}; cd quorate-cluster
    mkdir gateway/cells; echo '{"cells":[]}' >gateway/cells/unused.json; echo UNUSED=/etc/quorate/cells >>gateway/quorate.env
    gateway/start systemd; runuser -u quorate -- cat /etc/quorate/cells/unused.json`);
  expect(setup.code, setup.text).toBe(0);
  expect(
    (await machine.run('. /etc/quorate/quorate.env; export QUORATE_URL QUORATE_CA_FILE; quorate ready')).text,
  ).toContain('no cluster member is reachable from this gateway');
});
