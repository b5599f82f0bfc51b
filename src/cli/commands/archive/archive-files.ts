/** `quorate archive files`: lists the live Parquet files, for outside query engines. */
import type { ArchiveFileList } from '../../../archive/file-list.ts';
import { pluralize } from '../../../common/format.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { createBooleanSetting } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import { rejectTenantSelection } from '../../client/tenant-selection.ts';
import { formatQueryString } from '../../client/trace-pages.ts';
import { CommandError, printWarning } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { formatJsonLine } from '../../output/terminal-text.ts';
import { resolveReportRange, toBoundMs, reportRangeSettings } from '../trace/report-range.ts';

const archiveFilesSettings = defineSettings({
  ...reportRangeSettings,
  from: { ...reportRangeSettings.from, default: '<the oldest span>' },
  to: { ...reportRangeSettings.to, default: '<the newest span>' },
  records: {
    ...createBooleanSetting('Lists the files of log records instead of those of spans.'),
    variableStem: 'archive-files-records',
  },
  json: createBooleanSetting('Prints one JSON object that describes the files of both kinds.'),
  ...connectionSettings,
});

export const archiveFiles = defineClientCommand({
  command: 'files',
  describe: 'List the Parquet files that have the spans of a time range, for DuckDB, ClickHouse or Spark',
  settings: archiveFilesSettings,
  run: async (settings) => {
    rejectTenantSelection('archive');
    const { from, to } = resolveReportRange(settings);
    const path = `/api/v1/cluster/archive/files${formatQueryString({ from, to })}`;
    const list = (await fetchJson(settings.url, path)) as ArchiveFileList;
    const { place, completeFromMs, archivedToMs, unpurgedFiles, lostFiles, hasUnadoptedFiles } = list;
    if (place === null)
      throw new CommandError('this node runs without --archive, so it does not know where the files are');
    const files = list.files.map((file) => ({ path: `${place}/${file.key}`, ...file }));
    const selected = files.filter(({ kind }) => kind === (settings.records ? 'records' : 'spans'));
    await printAll(settings.json ? [formatJsonLine({ ...list, files })] : selected.map((file) => `${file.path}\n`));
    if (archivedToMs === null) printWarning('nothing has been archived yet');
    else if (to === null || toBoundMs(to) > archivedToMs)
      printWarning(`spans that were stored after ${formatShortTime(archivedToMs)} are not in these files yet`);
    if (completeFromMs > (from === null ? 0 : toBoundMs(from)))
      printWarning(
        `some spans that were stored before ${formatShortTime(completeFromMs)} have expired or were never archived`,
      );
    if (unpurgedFiles > 0)
      printWarning(`${pluralize(unpurgedFiles, 'file')} may contain deleted traces until the purge ends`);
    if (hasUnadoptedFiles) throw new CommandError('the list may be incomplete: run `quorate archive take-over`');
    if (lostFiles > 0) throw new CommandError(`the time range lacks ${pluralize(lostFiles, 'lost file')}`);
  },
});
