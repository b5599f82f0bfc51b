/**
 * `quorate trace delete`: deletes one trace, or all traces that match a condition. For a condition, it first reports
 * the matches, and deletes exactly those once the user confirms their number. It prints every gap (data that the
 * search or deletion did not cover), and exits with code 1 if a match may remain readable.
 */
import { formatTraceNotFound } from '../../client/fetch-trace.ts';
import { pluralize } from '../../../common/format.ts';
import { getReportedGaps, summarizeGaps } from '../../../service/deletion/gaps.ts';
import type { ResolvedSettings } from '../../../config/command-flags.ts';
import { deleteSettings } from '../../../config/trace-command-flags.ts';
import { ConfigError } from '../../../config/settings.ts';
import type { DeletionPreviewChunk, DeletionPreview, DeletionGap, DeletionResult } from '../../../common/api-types.ts';
import { limits } from '../../../common/limits.ts';
import { TraceIdList } from '../../../service/trace-id-list.ts';
import { promptUser } from '../../output/prompt.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { formatInTenantPhrase, formatTraceCount } from './deletions.ts';
import { createTruncatedResponseError, fetchJson, fetchLines, clientTimeoutMs } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { reportQueryError } from './query-error.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import { formatQueryString } from '../../client/trace-pages.ts';
import { assertServerHonorsTenant } from '../../client/tenant-selection.ts';
import { parseTraceIdArgument, traceIdArgs } from './trace-id-argument.ts';

type DeleteSettings = ResolvedSettings<typeof deleteSettings>;

const deletionsPath = '/api/v1/deletions';
/** A node sends nothing while it reads the archive, or while it appends all trace IDs to the log. */
const idleTimeoutMs = clientTimeoutMs + limits.archiveSearchMs;

const examples = `Examples:
  quorate trace delete 4bf92f3577b34da6a3ce929d0e0e4736          delete one trace immediately
  quorate trace delete --where user.id=4711 --ticket DSR-812     preview the matches, then confirm`;

export const traceDelete = defineCommand({
  command: 'delete [trace-id]',
  describe: 'Delete a trace, or all traces that match --where, from every node and the archive',
  args: traceIdArgs,
  settings: deleteSettings,
  epilogue: examples,
  run: async (settings, argv) => {
    const { where: condition } = settings;
    if ((typeof argv['trace-id'] === 'string') === (condition !== null))
      throw new ConfigError('specify either a trace ID or --where CONDITION');
    await assertServerHonorsTenant(settings.url);
    if (condition !== null) return deleteWhere(condition, settings);
    if (settings.from !== null || settings.to !== null || settings.confirm !== null)
      throw new ConfigError(
        '--from, --to and --confirm require --where: a trace ID deletes the whole trace immediately',
      );
    const traceId = parseTraceIdArgument(argv, '; to delete by condition, use --where');
    const { url, ticket } = settings;
    // Only a server older than 0.7.0 responds with 404.
    const notFoundMessage = formatTraceNotFound(traceId);
    const body = { traceId, ...(ticket === null ? {} : { ticket }) };
    const result = (await fetchJson(url, deletionsPath, { body, notFoundMessage, idleTimeoutMs })) as DeletionResult;
    // An older server does not report gaps, so `getReportedGaps` assumes one. That assumption is needless if there is
    // no archive, because a deletion by ID then has no gaps.
    const { complete: isComplete, gaps } = summarizeGaps(
      result.archive === null ? (result.gaps ?? []) : getReportedGaps(result),
    );
    if (result.found ?? result.spans > 0) printResult(result, isComplete);
    else
      process.stdout.write(
        `Trace ${traceId} was not found${formatInTenantPhrase(result)}. Its ID was recorded as deletion ${result.deletion}, so the trace will be purged from backups and its new spans will be rejected. If you expected it to exist, check the ID.\n`,
      );
    printGaps(gaps);
    requireCompleteDeletion(gaps);
  },
});

async function deleteWhere(condition: string, settings: DeleteSettings): Promise<void> {
  const traceIds = new TraceIdList();
  const preview = await findMatches(condition, settings, traceIds).catch((error: unknown) =>
    reportQueryError(condition, error),
  );
  if (preview === undefined) return;
  const { traces: traceCount, spans: spanCount, unfinished: unfinishedDeletion } = preview;
  const { url, ticket, confirm: confirmedCount } = settings;
  const searchGaps = getReportedGaps(preview);
  const isEmpty = traceCount === 0 && unfinishedDeletion === undefined;
  if (confirmedCount !== null && confirmedCount !== traceCount && confirmedCount !== unfinishedDeletion?.confirm) {
    printGaps(searchGaps);
    throw new CommandError(
      `--confirm is ${confirmedCount}, but the condition matches ${formatTraceCount(traceCount)}: nothing was deleted; review the matches and confirm their count`,
    );
  }
  process.stdout.write(`${isEmpty ? formatNoMatch(searchGaps) : formatMatches(preview)}\n`);
  printGaps(searchGaps);
  const countToConfirm = traceCount === 0 ? (unfinishedDeletion?.confirm ?? 0) : traceCount;
  if (isEmpty || (confirmedCount === null && !(await promptForConfirmation(countToConfirm)))) {
    requireCompleteDeletion(searchGaps);
    return;
  }
  const requestPath = `${deletionsPath}${formatQueryString({ ticket, spans: String(spanCount) })}`;
  const result = (await fetchJson(url, requestPath, { body: traceIds.bytes, idleTimeoutMs })) as DeletionResult;
  const { complete: isComplete, gaps } = summarizeGaps([...searchGaps, ...getReportedGaps(result)]);
  printResult(result, isComplete);
  const printedMessages = new Set(searchGaps.map(formatGap));
  printGaps(gaps.filter((gap) => !printedMessages.has(formatGap(gap))));
  requireCompleteDeletion(gaps);
}

async function promptForConfirmation(traceCount: number): Promise<boolean> {
  if (!process.stdin.isTTY || !process.stdout.isTTY) {
    process.stdout.write(
      `Nothing was deleted. Add --confirm ${traceCount} to delete ${traceCount === 1 ? 'it' : 'them'}.\n`,
    );
    return false;
  }
  if ((await promptUser(`Type ${traceCount} to confirm: `)) === String(traceCount)) return true;
  process.stdout.write('Nothing was deleted.\n');
  return false;
}

/** Returns the totals of the matches, and adds their IDs to `traceIds`. */
async function findMatches(
  condition: string,
  { url, from, to }: DeleteSettings,
  traceIds: TraceIdList,
): Promise<DeletionPreview> {
  const bar = new ProgressBar();
  const body = { where: condition, ...(from === null ? {} : { from }), ...(to === null ? {} : { to }) };
  try {
    for await (const line of fetchLines(url, `${deletionsPath}/found`, { body, idleTimeoutMs })) {
      const chunk = line as DeletionPreviewChunk | DeletionPreview;
      if (!('traceIds' in chunk)) return chunk;
      traceIds.add(chunk.traceIds);
      if (traceIds.size > limits.deletionTracesMax)
        throw new CommandError(
          `more than ${limits.deletionTracesMax} traces match: delete them in batches with --from and --to`,
        );
      const searchedRange =
        chunk.searchedTo === null ? '' : `, searched back to ${formatShortTime(Number(chunk.searchedTo) / 1e6)}`;
      bar.showStatus(`${formatTraceCount(traceIds.size)}${searchedRange}`);
    }
  } finally {
    bar.clear();
  }
  throw createTruncatedResponseError(url);
}

function formatNoMatch(gaps: readonly DeletionGap[]): string {
  if (!summarizeGaps(gaps).complete) return 'No matching trace was found, but the search was incomplete.';
  if (gaps.some(({ reason }) => reason === 'time-range')) return 'No trace matches in this time range.';
  if (gaps.some(({ reason }) => reason === 'hash-key')) return 'No trace matches the value or its current hash.';
  return 'No trace matches, so there is nothing to delete.';
}

function formatMatches(preview: DeletionPreview): string {
  const { traces: traceCount, spans: spanCount, matching: matchingSpanCount, unfinished: unfinishedDeletion } = preview;
  const lines: string[] = [];
  if (traceCount > 0 && spanCount === 0)
    lines.push(
      traceCount === 1
        ? '1 trace matches. It has only log records, which will be deleted.'
        : `${formatTraceCount(traceCount)} match. They have only log records, which will be deleted.`,
    );
  else if (traceCount > 0) {
    const matches = `${pluralize(matchingSpanCount, 'span')} in ${formatTraceCount(traceCount)} ${matchingSpanCount === 1 ? 'matches' : 'match'}.`;
    const subject =
      spanCount === 1
        ? 'It'
        : `All ${pluralize(spanCount, 'span')} of ${traceCount === 1 ? 'this trace' : 'these traces'}`;
    lines.push(`${matches} ${subject} will be deleted.`);
  }
  if (unfinishedDeletion !== undefined) {
    const cells = `${unfinishedDeletion.cells.length === 1 ? 'cell' : 'cells'} ${sanitizeForTerminal(unfinishedDeletion.cells.join(', '))}`;
    lines.push(
      `An earlier deletion of ${formatTraceCount(unfinishedDeletion.traces)} is unfinished in ${cells}, and will be completed.`,
    );
  }
  return lines.join('\n');
}

function printResult(result: DeletionResult, isComplete: boolean): void {
  const { deletion: deletionNumber, tenant, cell, traces, spans } = result;
  const unreadableNote = isComplete ? ' and can no longer be read' : '';
  const tenantFlag = tenant === undefined ? '' : ` --tenant ${sanitizeForTerminal(tenant)}`;
  // Each cell numbers its own deletions, so a number is ambiguous at a gateway.
  const statusCommand = `quorate deletions${cell === undefined ? ` ${deletionNumber}` : ''}${tenantFlag}`;
  process.stdout.write(
    `${formatTraceCount(traces, spans)} ${traces === 1 ? 'was' : 'were'} deleted${formatInTenantPhrase(result)}${unreadableNote}. Run \`${statusCommand}\` to check the purge status.\n`,
  );
}

function formatGap({ mayRemainReadable, cell, message }: DeletionGap): string {
  return sanitizeForTerminal(
    `${mayRemainReadable ? 'Incomplete' : 'Note'}${cell === undefined ? '' : ` (cell ${cell})`}: ${message}`,
  );
}

function printGaps(gaps: readonly DeletionGap[]): void {
  for (const gap of gaps) process.stdout.write(`${formatGap(gap)}\n`);
}

/** Throws if a match may remain readable, so that the command exits with code 1. */
function requireCompleteDeletion(gaps: readonly DeletionGap[]): void {
  const reasons = new Set(gaps.filter((gap) => gap.mayRemainReadable).map(({ reason }) => reason));
  if (reasons.size > 0)
    throw new CommandError(
      `matching spans may remain readable in the cluster or its archive (${sanitizeForTerminal([...reasons].join(', '))})`,
    );
}
