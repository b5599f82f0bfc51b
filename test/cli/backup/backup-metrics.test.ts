/** The metrics server of a continuous backup accepts the address that the Helm chart gives it. */
import { type AddressInfo, type ListenOptions, Server } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import { createBackupMetrics, serveBackupMetrics } from '../../../src/cli/backup/backup-metrics.ts';

test('serves metrics on [::] if the kernel has no IPv6', async () => {
  const servers: Server[] = [];
  // Imitates such a kernel, and keeps the listener on loopback.
  const spy = vi.spyOn(Server.prototype, 'listen').mockImplementation(function listenWithoutIpv6(
    this: Server,
    ...args: readonly unknown[]
  ) {
    spy.mockRestore();
    servers.push(this);
    if (((args[0] as ListenOptions).host ?? args[1]) !== '::') return this.listen(0, '127.0.0.1');
    queueMicrotask(() => this.emit('error', new Error('EAFNOSUPPORT')));
    return this;
  });
  onTestFinished(() => {
    spy.mockRestore();
    for (const server of servers) server.close();
  });
  await serveBackupMetrics(createBackupMetrics().registry, { host: '::', port: 0 });
  const [port] = servers.map((server) => (server.address() as AddressInfo).port);
  const response = await fetch(`http://127.0.0.1:${port}/metrics`, { headers: { connection: 'close' } });
  expect(await response.text()).toContain('quorate_backup_gap');
});
