/**
 * `quorate trace delete`: deletes one trace, a list of traces, or all that match a condition or a list of values. Except
 * for one trace, it first reports the matches, and deletes exactly those once the user confirms their number. It prints every gap (data that the
 * search or deletion did not cover), and exits with code 1 if a match may remain readable.
 */
import { connectionSettings } from '../../../config/client-flags.ts';
import { parseCount, parseDeletionTime, createBooleanSetting, createFileSetting } from '../../../config/flag-values.ts';
import { QuorateError } from '../../../common/errors.ts';
import { pluralize } from '../../../common/format.ts';
import { versionHeader } from '../../../common/version.ts';
import { gapsCoveredByTombstone } from '../../../service/deletion/deletion-resolver.ts';
import {
  countTracesToConfirm,
  describeDeletionGap,
  describeMatches,
  describeNoMatch,
  formatTraceCount,
  hasTracesToDelete,
  readDeletionPreview,
  summarizeGaps,
} from '../../../common/deletion-preview.ts';
import { ConfigError, InvalidValue, defineSettings } from '../../../config/settings.ts';
import type { DeletionPreviewChunk, DeletionPreview, DeletionGap, DeletionResult } from '../../../common/api-types.ts';
import { limits } from '../../../common/limits.ts';
import { TraceIdList } from '../../../service/trace-id-list.ts';
import { promptUser } from '../../output/prompt.ts';
import { CommandError } from '../../command.ts';
import { type ClientSettings, defineClientCommand } from '../../client/client-command.ts';
import { BackupError } from '../../../backup/backup-error.ts';
import { fetchBackups } from '../../backup/cluster-state.ts';
import { formatBackupName } from '../../../common/backup-status.ts';
import { backupSettings } from '../data/backup.ts';
import type { TenantMatches } from './backup-matches.ts';
import { formatInTenantPhrase } from './deletions.ts';
import {
  createTruncatedResponseError,
  fetchJson,
  fetchLines,
  fetchResponse,
  clientTimeoutMs,
  type FetchOptions,
} from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { reportQueryError } from './query-error.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import { formatQueryString } from '../../client/trace-pages.ts';
import { searchRangeSettings } from './query-settings.ts';
import { type DeletionSelection, selectTraceIds, selectValues } from './deletion-selection.ts';
import { readTraceIdFile } from './list-files.ts';
import { idsFileSetting, parseTraceIdArgument, traceIdArgs } from './trace-id-argument.ts';
import { defaultTenant, strictTenantsHeader, tenantHeader } from '../../../common/tenants.ts';
import { getSelectedTenants } from '../../client/credentials.ts';
import { fetchStoredTenants } from './tenants.ts';

type DeleteSettings = ClientSettings<typeof deleteSettings>;

const deletionsPath = '/api/v1/deletions';
/** A node sends nothing while it reads the archive, or while it appends all trace IDs to the log. */
const idleTimeoutMs = clientTimeoutMs + limits.archiveSearchMs;

const examples = `Examples:
  quorate trace delete 4bf92f3577b34da6a3ce929d0e0e4736          delete one trace immediately
  quorate trace delete --where user.id=4711 --ticket DSR-812     preview the matches, then confirm
  quorate trace delete --ids-file traces.csv                     delete the traces in a list
  quorate trace delete --values-key user.id --values-file users  delete the traces of many users
  quorate trace delete --where user.id=4711 --all-tenants        search every tenant
  quorate trace delete --where user.id=4711 --backup /backup     search a backup too`;

export const deleteSettings = defineSettings({
  where: {
    kind: 'text',
    placeholder: 'CONDITION',
    isQuery: true,
    // Dropping a condition would widen the deletion.
    onRepeat: 'reject',
    description:
      'Deletes all traces that match a search query, for example user.id=4711. See search.md for the syntax.',
    parse: (text) =>
      text.trim() === ''
        ? new InvalidValue('is empty and would match every trace. Specify a query, for example user.id=4711')
        : text,
    default: '<none>',
  },
  'ids-file': idsFileSetting,
  'values-file': {
    ...createFileSetting(
      'Deletes the traces in which --values-key has one of the values in this file: one on each line, or a CSV file with a column that is named like the key.',
    ),
    requires: 'values-key',
  },
  'values-key': {
    kind: 'scalar',
    placeholder: 'KEY',
    description: 'The attribute whose values --values-file lists, for example user.id.',
    requires: 'values-file',
    parse: (text) => text,
    default: '<none>',
  },
  'log-sources': createBooleanSetting(
    'Also deletes the traces that match only by the resource or scope of a log record, which a search does not show.',
  ),
  ticket: {
    kind: 'text',
    placeholder: 'TEXT',
    description:
      'Reason for the deletion, for example the ticket DSR-812. It is stored permanently, so do not include personal data.',
    parse: (text) => text,
    default: '<none>',
  },
  'all-tenants': createBooleanSetting(
    'Deletes in every tenant that has data. --confirm then takes the total number of traces.',
  ),
  backup: {
    kind: 'list',
    placeholder: 'DIR|s3://BUCKET/PREFIX,...',
    onRepeat: 'combine',
    description:
      'With --where or --values-file, also searches these backups, which can hold traces that have expired from the cluster. The next `quorate backup` removes the matches from them.',
    parse: (text) => {
      const locations = text.split(',').map((location) => backupSettings.to.parse(location));
      return locations.find((location) => location instanceof InvalidValue) ?? (locations as string[]);
    },
    default: '<none>',
  },
  'redact-key-file': createFileSetting(
    "With --backup, the file with the nodes' key for --redact-hash, so that hashed values can be found.",
  ),
  confirm: {
    kind: 'scalar',
    placeholder: 'NUMBER',
    description: 'Skips the confirmation prompt if exactly this many traces match. Intended for scripts.',
    parse: (text) => parseCount(text, { min: 1, max: limits.deletionTracesMax }),
    default: '<none>',
  },
  from: {
    ...searchRangeSettings.from,
    parse: parseDeletionTime,
    description:
      'With --where or --values-file, matches only spans that started after this time: an age such as 1h, or a timestamp.',
  },
  to: {
    ...searchRangeSettings.to,
    parse: parseDeletionTime,
    description:
      'With --where or --values-file, matches only spans that started before this time: an age such as 1h, or a timestamp.',
  },
  ...connectionSettings,
});

export const traceDelete = defineClientCommand({
  command: 'delete [trace-id]',
  describe: 'Delete a trace, or all traces that match --where, from every node and the archive',
  args: traceIdArgs,
  settings: deleteSettings,
  epilogue: examples,
  run: async (settings, argv) => {
    const { where: condition, 'ids-file': idsPath, 'values-file': valuesPath } = settings;
    if ([argv['trace-id'], condition, idsPath, valuesPath].filter((given) => typeof given === 'string').length !== 1)
      throw new ConfigError('specify either a trace ID or --where CONDITION, --ids-file FILE or --values-file FILE');
    if (settings['all-tenants'] && getSelectedTenants() !== null)
      throw new ConfigError('specify either --all-tenants or --tenant (QUORATE_TENANT), not both');
    if (condition !== null) return deleteWhere({ conditions: [condition], isVerbatim: false }, settings);
    if (valuesPath !== null) return deleteWhere(selectValues(valuesPath, settings['values-key'] ?? ''), settings);
    if (settings.backup !== null)
      throw new ConfigError('--backup requires --where or --values-file: IDs are purged from every backup');
    if (idsPath !== null) return deleteListedTraces(readTraceIdFile(idsPath), settings);
    if (settings.from !== null || settings.to !== null || settings.confirm !== null)
      throw new ConfigError(
        '--from, --to and --confirm require --where: a trace ID deletes the whole trace immediately',
      );
    return deleteById(parseTraceIdArgument(argv, '; to delete by condition, use --where'), settings);
  },
});

/** The tenants to delete in, and the gaps that may hide others. Null leaves the choice to `--tenant` and the server. */
async function resolveScope({
  url,
  'all-tenants': allTenants,
}: DeleteSettings): Promise<{ readonly tenants: readonly (string | null)[]; readonly gaps: readonly DeletionGap[] }> {
  if (!allTenants) return { tenants: [null], gaps: [] };
  const { tenants, gaps } = await fetchStoredTenants(url);
  return { tenants: tenants.length === 0 ? [defaultTenant] : tenants, gaps };
}

const createRequestOptions = (tenant: string | null, body: unknown): FetchOptions => ({
  body,
  idleTimeoutMs,
  ...(tenant !== null && { headers: { [tenantHeader]: tenant, [strictTenantsHeader]: '1' } }),
});

/** Deletes in one tenant at a time. A failure ends the command, so its message names the tenants that remain. */
async function deleteInEach<Target extends { readonly tenant: string | null }>(
  targets: readonly Target[],
  deleteIn: (target: Target) => Promise<void>,
): Promise<void> {
  for (const [index, target] of targets.entries())
    await deleteIn(target).catch((error: unknown) => {
      if (targets.length === 1 || !(error instanceof CommandError || error instanceof BackupError)) throw error;
      const remaining = targets.slice(index).map(({ tenant }) => tenant ?? defaultTenant);
      throw new CommandError(
        `the deletion is unfinished in ${formatTenants(remaining)}; in the first of them, ${error.message}`,
      );
    });
}

async function deleteById(traceId: string, settings: DeleteSettings): Promise<void> {
  const { url, ticket } = settings;
  const scope = await resolveScope(settings);
  const gaps = [...scope.gaps];
  const body = { traceId, ...(ticket === null ? {} : { ticket }) };
  await deleteInEach(
    scope.tenants.map((tenant) => ({ tenant })),
    async ({ tenant }) => {
      const result = (await fetchJson(url, deletionsPath, createRequestOptions(tenant, body))) as DeletionResult;
      gaps.push(...result.gaps);
      if (result.found === true) printResult(result, gaps);
      else
        process.stdout.write(
          `Trace ${traceId} was not found${formatScopePhrase(result)}. Its ID was recorded as deletion ${result.deletion}, so the trace will be purged from backups and its new spans will be rejected. If you expected it to exist, check the ID.\n`,
        );
    },
  );
  printGaps(gaps);
  requireCompleteDeletion(gaps);
}

/** Also records the IDs that are not found, as `deleteById` does. */
async function deleteListedTraces(ids: readonly string[], settings: DeleteSettings): Promise<void> {
  if (settings.from !== null || settings.to !== null)
    throw new ConfigError('--from and --to require --where or --values-file: a trace ID deletes the whole trace');
  if (ids.length > limits.deletionTracesMax)
    throw new ConfigError(`--ids-file lists more than ${limits.deletionTracesMax} traces: split the file`);
  const scope = await resolveScope(settings);
  const traceIds = new TraceIdList();
  traceIds.add(ids);
  const targets: TenantMatches[] = [];
  for (const tenant of scope.tenants) {
    const { preview } = await findMatches(selectTraceIds(ids), tenant, settings);
    const found = `${formatTraceCount(preview.traces, preview.spans)} ${preview.traces === 1 ? 'was' : 'were'} found`;
    process.stdout.write(
      `Of ${pluralize(ids.length, 'listed ID')}, ${found}${preview.tenants ? ` in ${formatTenants(preview.tenants)}` : ''}.\n`,
    );
    if (preview.traces < ids.length)
      process.stdout.write(
        'The other IDs will be recorded too, so that their traces are purged from backups and their new spans are rejected.\n',
      );
    targets.push({ tenant, preview, traceIds });
  }
  const searchGaps = targets
    .flatMap(({ preview }) => preview.gaps)
    .filter(({ reason }) => !gapsCoveredByTombstone.has(reason));
  const gaps = [...scope.gaps, ...searchGaps];
  printGaps(gaps);
  if (settings.confirm !== null && settings.confirm !== ids.length)
    throw new CommandError(
      `--confirm is ${settings.confirm}, but the file lists ${formatTraceCount(ids.length)}: nothing was deleted`,
    );
  if (settings.confirm !== null || (await promptForCount(ids.length))) await deleteMatches(targets, gaps, settings);
  else requireCompleteDeletion(gaps, 'nothing was deleted, and ');
}

async function deleteWhere(selection: DeletionSelection, settings: DeleteSettings): Promise<void> {
  const scope = await resolveScope(settings);
  const clusterSearches: TenantMatches[] = [];
  const startMs = Date.now();
  for (const tenant of scope.tenants) {
    const search = await findMatches(selection, tenant, settings).catch((error: unknown) => {
      if (selection.isVerbatim) throw error;
      reportQueryError(selection.conditions.join(''), error);
    });
    if (search === undefined) return;
    clusterSearches.push(search);
  }
  const { searches, gaps: searchGaps } = await searchBackups(clusterSearches, selection, settings, startMs);
  const searchedTenants = searches.flatMap(({ preview }) => preview.tenants ?? []);
  if (searchedTenants.length > 0) process.stdout.write(`Searched ${formatTenants(searchedTenants)}.\n`);
  const gaps = [...scope.gaps, ...(await addBackupNames(settings.url, searchGaps))];
  const matches = searches.filter(({ preview }) => hasTracesToDelete(preview));
  if (!(await confirmMatches(matches, gaps, settings.confirm))) {
    requireCompleteDeletion(gaps, 'nothing was deleted, and ');
    return;
  }
  await deleteMatches(matches, gaps, settings);
}

/** `printedGaps` are those of the search. */
async function deleteMatches(
  matches: readonly TenantMatches[],
  printedGaps: readonly DeletionGap[],
  settings: DeleteSettings,
): Promise<void> {
  const gaps = [...printedGaps];
  const printedMessages = new Set(gaps.map(formatGap));
  await deleteInEach(matches, async ({ tenant, preview, traceIds }) => {
    const path = `${deletionsPath}${formatQueryString({ ticket: settings.ticket, spans: String(preview.spans) })}`;
    const result = (await fetchJson(
      settings.url,
      path,
      createRequestOptions(tenant, traceIds.bytes),
    )) as DeletionResult;
    gaps.push(...result.gaps);
    printResult(result, gaps);
  });
  printGaps(gaps.filter((gap) => !printedMessages.has(formatGap(gap))));
  requireCompleteDeletion(gaps);
}

const createSearchBody = (condition: string, { from, to }: DeleteSettings): object => ({
  where: condition,
  ...(from === null ? {} : { from }),
  ...(to === null ? {} : { to }),
});

async function searchBackups(
  searches: readonly TenantMatches[],
  { conditions }: DeletionSelection,
  settings: DeleteSettings,
  startMs: number,
) {
  const { url, backup: locations, 'redact-key-file': keyPath, 'all-tenants': allTenants } = settings;
  if (locations === null) return { searches, gaps: searches.flatMap(({ preview }) => preview.gaps) };
  // Loaded on demand, because it includes the query engine.
  const { addBackupMatches } = await import('./backup-matches.ts');
  const bodies = conditions.map((condition) => createSearchBody(condition, settings));
  const includesLogSources = settings['log-sources'];
  const result = await addBackupMatches(searches, {
    url,
    locations,
    bodies,
    includesLogSources,
    startMs,
    keyPath,
    allTenants,
  });
  process.stdout.write(`Searched the cluster and ${locations.join(', ')}.\n`);
  return result;
}

/** A gap names a backup only by its ID. An unrestricted administrator can look up its destination. */
async function addBackupNames(url: string, gaps: readonly DeletionGap[]): Promise<readonly DeletionGap[]> {
  if (gaps.every(({ backup }) => backup === undefined)) return gaps;
  const backups = await fetchBackups(url).catch(() => []);
  return gaps.map((gap) => {
    const backup = backups.find(({ id, first }) => id === gap.backup?.id && first === gap.backup.first);
    return backup === undefined
      ? gap
      : { ...gap, message: `${gap.message} Its location is ${formatBackupName(backup)}.` };
  });
}

/** Prints the matches, and returns whether to delete them. If not, the last line states that nothing was deleted. */
async function confirmMatches(
  matches: readonly TenantMatches[],
  gaps: readonly DeletionGap[],
  confirmedCount: number | null,
): Promise<boolean> {
  const sum = (count: (preview: DeletionPreview) => number): number =>
    matches.reduce((total, { preview }) => total + count(preview), 0);
  const traceCount = sum(({ traces }) => traces);
  const retryCount = sum(({ traces, unfinished }) => unfinished?.confirm ?? traces);
  if (confirmedCount !== null && confirmedCount !== traceCount && confirmedCount !== retryCount) {
    printGaps(gaps);
    throw new CommandError(
      `--confirm is ${confirmedCount}, but the condition matches ${formatTraceCount(traceCount)}: nothing was deleted; review the matches and confirm their count`,
    );
  }
  if (matches.length === 0) process.stdout.write(`${describeNoMatch(gaps)}\n`);
  for (const { tenant, preview } of matches) {
    const text = describeMatches(preview).map(sanitizeForTerminal).join('\n');
    process.stdout.write(`${tenant === null ? '' : `${sanitizeForTerminal(tenant)}: `}${text}\n`);
  }
  printGaps(gaps);
  return confirmedCount !== null || promptForCount(countTracesToConfirm(matches.map(({ preview }) => preview)));
}

async function promptForCount(count: number): Promise<boolean> {
  const isInteractive = process.stdin.isTTY && process.stdout.isTTY;
  if (count > 0 && isInteractive && (await promptUser(`Type ${count} to confirm: `)) === String(count)) return true;
  const hint = count === 0 || isInteractive ? '' : ` Add --confirm ${count} to delete ${count === 1 ? 'it' : 'them'}.`;
  process.stdout.write(`Nothing was deleted.${hint}\n`);
  return false;
}

/** Finds the traces that match any condition of the selection. */
async function findMatches(
  { conditions, isVerbatim }: DeletionSelection,
  tenant: string | null,
  settings: DeleteSettings,
): Promise<TenantMatches> {
  const bodies = conditions.map((condition) => createSearchBody(condition, settings));
  await assertServerAgrees(settings.url, bodies, isVerbatim);
  const path = `${deletionsPath}/found${formatQueryString({ verbatim: isVerbatim ? 'true' : null, logSources: settings['log-sources'] ? 'true' : null })}`;
  const traceIds = new TraceIdList();
  const seenIds = new Set<string>();
  const addIds = (ids: readonly string[]): void => {
    if (bodies.length === 1) return traceIds.add(ids);
    traceIds.add(ids.filter((id) => !seenIds.has(id)));
    for (const id of ids) seenIds.add(id);
  };
  const bar = new ProgressBar();
  const addChunk = (chunk: DeletionPreviewChunk): void => {
    addIds(chunk.traceIds);
    if (traceIds.size > limits.deletionTracesMax)
      throw new CommandError(
        `more than ${limits.deletionTracesMax} traces match: delete them in batches with --from and --to`,
      );
    const searchedRange =
      chunk.searchedTo === null ? '' : `, searched back to ${formatShortTime(Number(chunk.searchedTo) / 1e6)}`;
    bar.showStatus(`${formatTraceCount(traceIds.size)}${searchedRange}`);
  };
  const search = async (body: object): Promise<DeletionPreview> => {
    const lines = fetchLines(settings.url, path, createRequestOptions(tenant, body));
    const totals = await readDeletionPreview(lines, addChunk);
    if (totals === null) throw createTruncatedResponseError(settings.url);
    return totals;
  };
  const previews: DeletionPreview[] = [];
  try {
    for (const body of bodies) previews.push(await search(body));
  } finally {
    bar.clear();
  }
  const preview = previews.reduce(addPreviews);
  if (bodies.length === 1 || preview.traces === traceIds.size) return { tenant, preview, traceIds };
  // The spans of a trace that matches several conditions were counted more than once.
  const recount = await findMatches(selectTraceIds([...seenIds]), tenant, settings);
  return { tenant, preview: { ...preview, traces: traceIds.size, spans: recount.preview.spans }, traceIds };
}

const addPreviews = (a: DeletionPreview, b: DeletionPreview): DeletionPreview => ({
  ...a,
  ...b,
  traces: a.traces + b.traces,
  spans: a.spans + b.spans,
  matching: a.matching + b.matching,
  ...summarizeGaps([...a.gaps, ...b.gaps]),
});

/** Rejects if the server runs release 1.2.0, which has no version header, and would interpret a search differently. */
async function assertServerAgrees(url: string, bodies: readonly object[], isVerbatim: boolean): Promise<void> {
  const liveness = await fetchResponse(url, '/livez', {}).catch(() => null);
  if (liveness === null || liveness.headers.has(versionHeader)) return;
  // Loaded on demand, because it includes the query engine.
  const { assertSameMeaningInPreviousRelease } = await import('../../../api/deletion/previous-release.ts');
  try {
    for (const body of bodies) assertSameMeaningInPreviousRelease(body, { isVerbatim });
  } catch (error) {
    throw error instanceof QuorateError ? new CommandError(error.message) : error;
  }
}

const formatTenants = (names: readonly string[]): string =>
  `${names.length === 1 ? 'tenant' : 'tenants'} ${sanitizeForTerminal(names.join(', '))}`;

/** Names the default tenant too, unless the server has no tenants. */
const formatScopePhrase = (result: DeletionResult): string =>
  result.tenants === undefined ? formatInTenantPhrase(result) : ` in ${formatTenants(result.tenants)}`;

function printResult(result: DeletionResult, gaps: readonly DeletionGap[]): void {
  const { deletion: deletionNumber, tenant, cell, traces, spans } = result;
  const unreadableNote = summarizeGaps(gaps).complete ? ' and can no longer be read' : '';
  const tenantFlag = tenant === undefined ? '' : ` --tenant ${sanitizeForTerminal(tenant)}`;
  // Each cell numbers its own deletions, so a number is ambiguous at a gateway.
  const statusCommand = `quorate deletions${cell === undefined ? ` ${deletionNumber}` : ''}${tenantFlag}`;
  process.stdout.write(
    `${formatTraceCount(traces, spans)} ${traces === 1 ? 'was' : 'were'} deleted${formatScopePhrase(result)}${unreadableNote}. Run \`${statusCommand}\` to check the purge status.\n`,
  );
}

const formatGap = (gap: DeletionGap): string => sanitizeForTerminal(describeDeletionGap(gap));

function printGaps(gaps: readonly DeletionGap[]): void {
  for (const gap of summarizeGaps(gaps).gaps) process.stdout.write(`${formatGap(gap)}\n`);
}

/** Throws if a match may remain readable, so that the command exits with code 1. */
function requireCompleteDeletion(gaps: readonly DeletionGap[], messagePrefix = ''): void {
  const reasons = new Set(gaps.filter((gap) => gap.mayRemainReadable).map(({ reason }) => reason));
  if (reasons.size > 0)
    throw new CommandError(
      `${messagePrefix}matching spans may remain readable in the cluster or its archive${reasons.has('backup-not-searched') ? ', or in a backup' : ''} (${sanitizeForTerminal([...reasons].join(', '))})`,
    );
}
