/**
 * `quorate export`: sends a cluster the spans and log records that a stopped node acknowledged in AP mode but had not
 * replicated. It is meant for the disk of a node that will not return. A node that restarts replicates them
 * automatically.
 *
 * Spans are sent to the tenant that they were stored in, or not at all.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { pluralize } from '../../../common/format.ts';
import { defaultTenant, strictTenantsHeader, tenantHeader } from '../../../common/tenants.ts';
import { tenantSettings, connectionSettings } from '../../../config/client-flags.ts';
import { defineSettings } from '../../../config/settings.ts';
import { exportLocalLog, type LocalExport } from '../../../recovery/export-local-log.ts';
import type { Signal } from '../../../otlp/constants.ts';
import { withDirectoryCopy } from '../../../platform/real/directory-copy.ts';
import { openRealPlatform } from '../../../platform/real/platform.ts';
import { CommandError } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import { selectNextNode } from '../../client/node-selection.ts';
import { itemNames, postExport, readRejection, type Rejection, readStatusMessage } from '../../client/post-export.ts';
import { reindexSettings } from './reindex.ts';

const maxAttempts = 10;
const retryDelayMs = 1_000;
const tenantsUnsupportedMessage = 'the server ignores tenants: set --url to a node or gateway';

const exportSettings = defineSettings({
  ...reindexSettings,
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'URLs of one or more nodes of the cluster that receives the spans.' },
  tenant: {
    ...tenantSettings.tenant,
    description:
      'Sends only the spans of these tenants, as in "prod|staging". Each span is sent to its original tenant.',
    default: '<all>',
  },
});

export const exportCommand = defineClientCommand({
  command: 'export',
  describe: "Send a stopped node's unreplicated spans and log records (ap mode) to a cluster",
  settings: exportSettings,
  examples: { '$0 export --data ./data/n1 --url http://10.0.0.2:4318': '' },
  run: async ({ data: dataDir, url, tenant: selectedTenants }) => {
    const bar = new ProgressBar();
    const sender = new TenantSender(url, selectedTenants);
    const {
      blocks: blockCount,
      corruptBlocks,
      missingBlocks: missingBlockCount,
    } = await withDirectoryCopy(dataDir, async (path) =>
      exportLocalLog({
        platform: await openRealPlatform({ dataDir: path }),
        send: (localExport) => sender.send(localExport),
        onProgress: (index, last) => bar.show('blocks', index, last),
      }),
    ).finally(() => bar.clear());
    const { sentCounts, rejections } = sender;
    for (const problem of corruptBlocks) process.stderr.write(`Not sent: ${problem}.\n`);
    if (missingBlockCount === null)
      process.stderr.write(
        `Cannot verify that the local log is complete: the hard-state file in ${dataDir} is missing or corrupt.\n`,
      );
    else if (missingBlockCount > 0)
      process.stderr.write(
        `Not sent: ${pluralize(missingBlockCount, 'block')} missing from the end of the local log. Their spans are lost unless the node had replicated them.\n`,
      );
    const isLogComplete = corruptBlocks.length === 0 && missingBlockCount === 0;
    for (const { tenant, signal, count, reason } of rejections.values()) {
      const items = pluralize(count, itemNames[signal]) + (tenant === defaultTenant ? '' : ` of tenant "${tenant}"`);
      const label = isSelected(tenant, selectedTenants) ? 'Rejected' : 'Not sent';
      process.stderr.write(`${label}: ${items} (${sanitizeForTerminal(reason)}).\n`);
    }
    if (rejections.size > 0)
      process.stderr.write(`Keep ${dataDir} if you need them, and repeat the command after resolving the cause.\n`);
    const recordText = sentCounts.has('logs') ? ` and ${pluralize(sentCounts.get('logs') ?? 0, 'log record')}` : '';
    process.stdout.write(
      blockCount === 0 && isLogComplete
        ? `Nothing to send: all spans acknowledged by ${dataDir} have been replicated.\n`
        : `Sent ${pluralize(sentCounts.get('traces') ?? 0, 'span')}${recordText} in ${pluralize(blockCount, 'block')} to ${url}. ${dataDir} was not modified.\n`,
    );
    if (!isLogComplete || rejections.size > 0) process.exitCode = 1;
  },
});

const isSelected = (tenant: string, selectedTenants: readonly string[] | null): boolean =>
  selectedTenants?.includes(tenant) ?? true;

/** Sends each export to its own tenant, and counts the results. A rejected tenant does not affect the others. */
class TenantSender {
  readonly sentCounts = new Map<Signal, number>();
  /** One entry for each tenant and signal, with the first reason. */
  readonly rejections = new Map<string, Rejection & Pick<LocalExport, 'tenant' | 'signal'>>();
  #url: string;
  readonly #selectedTenants: readonly string[] | null;
  /** Why a tenant cannot be written, or null if it can. Every server can store the default tenant. */
  readonly #tenantErrors = new Map<string, string | null>([[defaultTenant, null]]);

  constructor(url: string, selectedTenants: readonly string[] | null) {
    this.#url = url;
    this.#selectedTenants = selectedTenants;
  }

  async send(localExport: LocalExport): Promise<void> {
    const { tenant, signal, count } = localExport;
    const reason = await this.#findTenantError(tenant);
    const rejection = reason === null ? await this.#sendExport(localExport) : { count, reason };
    this.sentCounts.set(signal, (this.sentCounts.get(signal) ?? 0) + count - rejection.count);
    if (rejection.count === 0) return;
    const key = `${tenant} ${signal}`;
    const loss = this.rejections.get(key) ?? { tenant, signal, count: 0, reason: rejection.reason };
    this.rejections.set(key, { ...loss, count: loss.count + rejection.count });
  }

  async #findTenantError(tenant: string): Promise<string | null> {
    if (!isSelected(tenant, this.#selectedTenants)) return `--tenant does not include "${tenant}"`;
    if (!this.#tenantErrors.has(tenant)) {
      // Probe with an empty export, because a Collector would forward real spans to the default tenant.
      const probe = await this.#sendExport({ tenant, signal: 'traces', request: new Uint8Array(0), count: 1 });
      this.#tenantErrors.set(tenant, probe.count === 0 ? null : probe.reason);
    }
    return this.#tenantErrors.get(tenant) ?? null;
  }

  /** Sends a request, and retries transient failures up to `maxAttempts` times. Throws CommandError. */
  async #sendExport({ tenant, signal, request, count }: LocalExport): Promise<Rejection> {
    const pluralItemName = `${itemNames[signal]}s`;
    for (let attempt = 1; ; attempt += 1) {
      const url = this.#url;
      const response = await postExport(url, signal, request, { [tenantHeader]: tenant });
      let reason = 'no response';
      if (!(response instanceof Error)) {
        const { status, headers, body } = response;
        if (status === 200 && tenant !== defaultTenant && !headers.has(strictTenantsHeader))
          return { count, reason: tenantsUnsupportedMessage };
        const rejection = readRejection(signal, count, response);
        if (rejection !== null) return rejection;
        const message = readStatusMessage(body);
        reason = message === '' ? `HTTP ${status}` : `HTTP ${status}: ${sanitizeForTerminal(message)}`;
        if (status === 403) return { count, reason };
      }
      const isTransient = response instanceof Error || [429, 502, 503, 504].includes(response.status);
      if (!isTransient || attempt === maxAttempts)
        throw new CommandError(
          `failed to send ${pluralItemName} to ${url} (${reason}): retry the command; ${pluralItemName} that are sent twice are deduplicated`,
        );
      await delay(retryDelayMs);
      if (response instanceof Error || response.status !== 429) this.#url = await selectNextNode(url);
    }
  }
}
