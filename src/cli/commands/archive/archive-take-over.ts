/** `quorate archive take-over`: makes a restored or recovered cluster the owner of its archive (docs/backup.md). */
import { setTimeout as sleep } from 'node:timers/promises';
import { pluralize } from '../../../common/format.ts';
import type { OwnershipStatus } from '../../../archive/archive.ts';
import type { ArchiveStatus } from '../../../archive/archive-status.ts';
import type { TakeOverPreview } from '../../../archive/take-over/take-over-plan.ts';
import { createBooleanSetting } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';
import type { Hold, SkippedFile } from '../../../store/log/archive-record.ts';
import { fetchArchiveStatus } from './archive-status.ts';
import { CommandError, formatDocsCommand } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { formatTenantSuffix } from '../../../store/log/hold-list.ts';
import { archiveChangeSettings } from './change-settings.ts';

const takeOverPath = '/api/v1/cluster/archive/take-over';
const pollIntervalMs = 250;
/** The leader retries a failed take-over. The command stops waiting if the failure lasts this long. */
const failureTimeoutMs = 30_000;

const takeOverSettings = defineSettings({
  'accept-loss': createBooleanSetting(
    'Takes over the archive even if quorate-archive.json and some or all archive files are missing, for example because the location is new and empty. The missing files are dropped from the archive. This flag also overrides the legal holds of the previous cluster: traces that this cluster has deleted are purged even if they were held, and a corrupt list of holds or a missing file that may contain held traces is ignored.',
  ),
  'in-place': createBooleanSetting(
    "Adopts the previous cluster's files in place instead of copying them under new names. Files are copied only if that cluster ran an early release that recorded no state in the archive. Use this flag only if that cluster will never run again, because it could still delete the files. See upgrade.md.",
  ),
  ...archiveChangeSettings,
});

export const archiveTakeOver = defineClientCommand({
  command: 'take-over',
  describe: 'Fence off the previous cluster and adopt its archive after a restore or recovery',
  settings: takeOverSettings,
  epilogue: `See ${formatDocsCommand('backup')} for details.`,
  run: async ({ url, yes, 'accept-loss': acceptLoss, 'in-place': inPlace }) => {
    const fetchPreview = async (): Promise<TakeOverPreview> =>
      (await fetchJson(url, `${takeOverPath}?acceptLoss=${acceptLoss}&inPlace=${inPlace}`, {
        shouldReportSkippedCells: !yes,
      })) as TakeOverPreview;
    const preview = await fetchPreview();
    if (preview.refusal !== null) throw new CommandError(`cannot take over the archive: ${preview.refusal}`);
    process.stdout.write(`${formatPreview(preview)}\n\n`);
    if (!yes) {
      process.stdout.write('Nothing was changed. Add --yes to take over the archive.\n');
      return;
    }
    await fetchJson(url, takeOverPath, { body: { acceptLoss, inPlace } });
    const { files: fileCount } = await waitUntilOwned(url);
    const { last: lastTakeOver } = await fetchPreview();
    const problems = formatProblems(lastTakeOver?.skippedFiles ?? [], lastTakeOver?.warnings ?? []);
    process.stdout.write(
      `${[`This cluster now owns the archive, which has ${pluralize(fileCount, 'file')}.`, ...problems].join('\n')}\n`,
    );
    if (problems.length > 0) throw new CommandError('the takeover is incomplete: resolve the problems above and retry');
  },
});

async function waitUntilOwned(url: string): Promise<ArchiveStatus> {
  const bar = new ProgressBar();
  try {
    for (let lastHealthyAtMs = performance.now(); ; await sleep(pollIntervalMs)) {
      const status = (await fetchArchiveStatus(url)) as (ArchiveStatus & OwnershipStatus) | null;
      if (status?.ownership === 'owned') return status;
      bar.showStatus(`taking over: ${pluralize(status?.files ?? 0, 'file')}`);
      if (status?.failure == null) lastHealthyAtMs = performance.now();
      else if (performance.now() - lastHealthyAtMs > failureTimeoutMs)
        throw new CommandError(
          `the takeover is failing: ${status.failure}; the leader will keep retrying, and \`quorate archive\` shows its progress`,
        );
    }
  } finally {
    bar.clear();
  }
}

const formatSection = (title: string, items: readonly string[]): readonly string[] =>
  items.length === 0 ? [] : [`${title} (${items.length}):`, ...items.map((item) => `  ${item}`)];

const formatHold = (hold: Hold): string => `${hold.traceId} ${JSON.stringify(hold.ticket)}${formatTenantSuffix(hold)}`;

const formatProblems = (skippedFiles: readonly SkippedFile[], warnings: readonly string[]): readonly string[] => [
  ...formatSection(
    'Files that cannot be adopted. They stay in place, but lookups and deletions do not cover them',
    skippedFiles.map(({ name, reason }) => `${name}: ${reason}`),
  ),
  ...warnings.map((warning) => `Warning: ${warning}.`),
];

function formatPreview(preview: TakeOverPreview): string {
  const {
    owner,
    isOwner,
    hasState,
    deletedTraces: deletedTraceCount,
    renamedFiles: renamedFileCount,
    unverifiedFiles: unverifiedFileCount,
  } = preview;
  const lineIf = (condition: boolean, line: string): readonly string[] => (condition ? [line] : []);
  return [
    owner === null
      ? 'The location has no quorate-archive.json. This cluster will become its owner.'
      : isOwner
        ? 'This cluster already owns the archive.'
        : `The archive belongs to cluster ${owner}, which will be fenced off: it will no longer write, rewrite or delete files there.`,
    ...formatSection("Files to adopt that are not recorded in this cluster's log", preview.newFiles),
    ...formatSection('Files to adopt in place of older revisions', preview.rewrittenFiles),
    ...formatSection(
      'Files that the previous cluster has expired or emptied, to be dropped from the list',
      preview.removedFiles,
    ),
    ...formatSection(
      'Missing files, to be dropped from the list. Their traces are lost unless the log still has them',
      preview.missingFiles,
    ),
    ...formatSection('Holds to add', preview.addedHolds.map(formatHold)),
    ...formatSection(
      'Holds to release, because the previous cluster released and deleted their traces',
      preview.endedHolds.map(formatHold),
    ),
    ...lineIf(
      deletedTraceCount > 0,
      `${pluralize(deletedTraceCount, 'trace')} that the previous cluster deleted will be deleted here, too.`,
    ),
    ...lineIf(
      renamedFileCount > 0,
      `${pluralize(renamedFileCount, 'file')} will be copied to a new name, because a cluster that runs 0.6.0 or older could otherwise still delete them. If it can never run again, --in-place skips this.`,
    ),
    ...lineIf(
      unverifiedFileCount > 0,
      `No checksum is recorded for ${pluralize(unverifiedFileCount, 'file')}, so the current content will be trusted.`,
    ),
    ...lineIf(
      !hasState && !isOwner,
      'The location has no record of holds and deletions. Any that were made after the restored log ends are lost: repeat them before you take over, because files expire afterward.',
    ),
    ...formatProblems(preview.skippedFiles, preview.warnings),
  ].join('\n');
}
