/** The Prometheus metrics of `quorate backup --every`. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { Counter, Gauge, Registry } from '@prometheus-io/client';
import { toError } from '../../common/errors.ts';
import type { Address } from '../../platform/pipe.ts';
import { toListenOptions } from '../../platform/real/listen-options.ts';
import { CommandError } from '../command.ts';

export function createBackupMetrics() {
  const registry = new Registry();
  const registers = [registry];
  const createGauge = (name: string, help: string): Gauge => new Gauge({ name, help, registers });
  return {
    registry,
    interval: createGauge('quorate_backup_interval_seconds', 'The value of --every.'),
    lastCopy: createGauge(
      'quorate_backup_last_copy_timestamp_seconds',
      'Start of the last run that copied all committed entries, or 0 if this process has had none.',
    ),
    lastSuccess: createGauge(
      'quorate_backup_last_success_timestamp_seconds',
      'Start of the last run that also finished purging and pruning, or 0 if this process has had none.',
    ),
    pendingDeletions: createGauge(
      'quorate_backup_pending_deletions',
      'Deletions whose traces may remain in the backup.',
    ),
    gap: createGauge(
      'quorate_backup_gap',
      '1 if the log does not continue the backup, a file is damaged, or a gap was found in the last 24 hours.',
    ),
    failures: new Counter({ name: 'quorate_backup_failures_total', help: 'Runs that failed.', registers }),
  };
}

export async function serveBackupMetrics(registry: Registry, address: Address): Promise<void> {
  const server = createServer((request, response) => {
    if (request.url?.split('?')[0] !== '/metrics') response.writeHead(404).end();
    else void registry.metrics().then((text) => response.setHeader('content-type', registry.contentType).end(text));
  });
  await once(server.listen(toListenOptions(address)), 'listening').catch((error: unknown) => {
    throw new CommandError(`failed to serve metrics (${toError(error).message}): choose another --metrics address`);
  });
}
