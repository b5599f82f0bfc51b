/** `quorate trace hold`, `release` and `holds`: manage legal holds, which keep traces from expiring in the archive. */
import { connectionSettings, ticketSetting } from '../../../config/client-flags.ts';
import { createBooleanSetting } from '../../../config/flag-values.ts';
import { toError } from '../../../common/errors.ts';
import { pluralize } from '../../../common/format.ts';
import { ConfigError, defineSettings } from '../../../config/settings.ts';
import { formatTraceNotFound } from '../../client/fetch-trace.ts';
import type { Hold } from '../../../store/log/archive-record.ts';
import { formatTenantSuffix } from '../../../store/log/hold-list.ts';
import { defaultTenant } from '../../../common/tenants.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { CommandError } from '../../command.ts';
import { fetchJson, type FetchOptions, getPartialResult, hasErrorCode } from '../../client/fetch-json.ts';
import { fetchLinearizableOrStale } from '../../client/linearizable-read.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { formatTable } from '../../output/table.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import { readTraceIdFile } from './list-files.ts';
import { idsFileSetting, parseTraceIdArgument, traceIdArgs } from './trace-id-argument.ts';

interface HoldsResponse {
  /** Only a gateway with --cells reports `cells`. */
  readonly holds: readonly (Hold & { readonly cells?: readonly string[] })[];
}

const holdsPath = '/api/v1/cluster/holds';

export const holdSettings = defineSettings({
  'ids-file': idsFileSetting,
  ticket: {
    ...ticketSetting,
    description: 'Ticket or reason for the legal hold, for example "case 12".',
    requiredHint: 'TICKET, the reason for the legal hold',
  },
  ...connectionSettings,
});

export const releaseSettings = defineSettings({
  'ids-file': idsFileSetting,
  ticket: {
    ...ticketSetting,
    description: 'Ticket of the legal hold to release. Required if the trace has several holds.',
    default: '<none>',
  },
  ...connectionSettings,
});

const holdsSettings = defineSettings({
  json: createBooleanSetting('Prints each legal hold as a JSON object on its own line.'),
  ...connectionSettings,
});

export const traceHold = defineClientCommand({
  command: 'hold [trace-id]',
  describe: 'Place a legal hold that keeps a trace in the archive regardless of --archive-keep',
  args: traceIdArgs,
  settings: holdSettings,
  run: ({ url, ticket, 'ids-file': idsPath }, argv) =>
    changeHolds({ idsPath, argv, outcome: 'held' }, async (traceId) => {
      const notFoundMessage = formatTraceNotFound(traceId);
      const holds = await requestHolds(url, holdsPath, { body: { traceId, ticket }, notFoundMessage });
      process.stdout.write(`Trace ${traceId}${describeTenant(holds)} is held for ${formatTickets(holds)}.\n`);
    }),
});

export const traceRelease = defineClientCommand({
  command: 'release [trace-id]',
  describe: 'Release a legal hold, so that --archive-keep applies to the trace again',
  args: traceIdArgs,
  settings: releaseSettings,
  run: ({ url, ticket, 'ids-file': idsPath }, argv) =>
    changeHolds({ idsPath, argv, outcome: 'released' }, async (traceId) => {
      const query = ticket === null ? '' : `?ticket=${encodeURIComponent(ticket)}`;
      const remainingHolds = await requestHolds(url, `${holdsPath}/${traceId}${query}`, {
        method: 'DELETE',
        notFoundMessage: `trace ${traceId} is not held: run \`quorate trace holds\` to list legal holds`,
      });
      process.stdout.write(
        remainingHolds.length === 0
          ? `Released trace ${traceId}.\n`
          : `Released the hold. Trace ${traceId}${describeTenant(remainingHolds)} is still held for ${formatTickets(remainingHolds)}.\n`,
      );
    }),
});

export const traceHolds = defineClientCommand({
  command: 'holds',
  describe: 'List traces under legal hold',
  settings: holdsSettings,
  run: async ({ url, json }) => {
    const listHolds = (path: string) => requestHolds(url, path, {});
    const holds = await fetchLinearizableOrStale(holdsPath, listHolds, 'the list may be outdated').catch(
      async (error: unknown) => {
        await printHolds(getPartialResult<HoldsResponse>(error).holds ?? [], json);
        throw error;
      },
    );
    if (holds.length === 0 && !json) process.stdout.write('No legal holds found.\n');
    await printHolds(holds, json);
  },
});

interface HoldChange {
  readonly idsPath: string | null;
  readonly argv: Readonly<Record<string, unknown>>;
  readonly outcome: 'held' | 'released';
}

/** A trace that the server rejects does not keep the others of a list from being held, but fails the command. */
async function changeHolds(
  { idsPath, argv, outcome }: HoldChange,
  change: (traceId: string) => Promise<void>,
): Promise<void> {
  if ((typeof argv['trace-id'] === 'string') === (idsPath !== null))
    throw new ConfigError('specify either a trace ID or --ids-file FILE');
  const traceIds = idsPath === null ? [parseTraceIdArgument(argv)] : readTraceIdFile(idsPath);
  let failureCount = 0;
  for (const traceId of traceIds)
    await change(traceId).catch((error: unknown) => {
      if (idsPath === null || !hasErrorCode(error, 'not-found', 'conflict')) throw error;
      failureCount += 1;
      process.stderr.write(`${traceId}: ${sanitizeForTerminal(toError(error).message)}\n`);
    });
  if (failureCount > 0)
    throw new CommandError(`${failureCount} of ${pluralize(traceIds.length, 'listed trace')} could not be ${outcome}`);
}

async function printHolds(holds: HoldsResponse['holds'], json: boolean): Promise<void> {
  if (holds.length === 0) return;
  if (json) {
    await printAll(holds.map((hold) => `${JSON.stringify(hold)}\n`));
    return;
  }
  const hasCells = holds.some(({ cells }) => cells !== undefined);
  const hasTenant = holds.some(({ tenant }) => tenant !== undefined);
  const rows = holds.map(({ traceId, tenant = defaultTenant, sinceMs, by, ticket, cells = [] }) => [
    traceId,
    ...(hasTenant ? [sanitizeForTerminal(tenant)] : []),
    formatShortTime(sinceMs),
    sanitizeForTerminal(by),
    sanitizeForTerminal(ticket),
    ...(hasCells ? [sanitizeForTerminal(cells.join(', '))] : []),
  ]);
  const header = ['TRACE', ...(hasTenant ? ['TENANT'] : []), 'SINCE', 'BY', 'TICKET', ...(hasCells ? ['CELLS'] : [])];
  await printAll([`${formatTable(header, rows)}\n`]);
}

const requestHolds = async (url: string, requestPath: string, options: FetchOptions): Promise<HoldsResponse['holds']> =>
  ((await fetchJson(url, requestPath, options)) as HoldsResponse).holds;

/** The holds in a response all belong to one tenant. */
const describeTenant = ([hold = {}]: readonly Pick<Hold, 'tenant'>[]): string =>
  sanitizeForTerminal(formatTenantSuffix(hold));

const formatTickets = (holds: readonly Hold[]): string =>
  new Intl.ListFormat('en-GB').format(holds.map(({ ticket }) => JSON.stringify(sanitizeForTerminal(ticket))));
