/** The flags of `quorate archive` and `proof`. */
import { defineSettings } from './settings.ts';
import { parseDestination } from './archive-flags.ts';
import { connectionSettings, ticketSetting } from './client-flags.ts';
import { createBooleanSetting, parseFile } from './flag-values.ts';
import { reportRangeSettings } from './trace-command-flags.ts';

/** Settings of the commands that change the archive and require `--yes`. */
export const archiveChangeSettings = defineSettings({
  yes: createBooleanSetting('Applies the change. Without --yes, the command is a dry run.'),
  ...connectionSettings,
});

/** Settings of `quorate archive files`. */
export const archiveFilesSettings = defineSettings({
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

/** Settings of `quorate archive take-over`. */
export const takeOverSettings = defineSettings({
  'accept-loss': createBooleanSetting(
    'Takes over the archive even if quorate-archive.json and some or all archive files are missing, for example because the location is new and empty. The missing files are dropped from the archive. This flag also overrides the legal holds of the previous cluster: traces that this cluster has deleted are purged even if they were held, and a corrupt list of holds or a missing file that may contain held traces is ignored.',
  ),
  'in-place': createBooleanSetting(
    "Adopts the previous cluster's files in place instead of copying them under new names. Applies only if that cluster ran Quorate 0.6.0 or older. Use this flag only if that cluster will never run again, because it could still delete the files.",
  ),
  ...archiveChangeSettings,
});

/** Settings of `quorate archive accept`. */
export const archiveAcceptSettings = defineSettings({
  ticket: {
    ...ticketSetting,
    description: 'Ticket or reason for accepting the file, for example "case 12". Recorded in the audit log.',
    requiredHint: 'TICKET, the reason for accepting the file',
  },
  'accept-loss': createBooleanSetting(
    'Accepts the file even if traces under a legal hold may have lost spans or been altered. The holds stay in place.',
  ),
  lost: createBooleanSetting('Declares the file permanently lost and removes it from the archive.'),
  ...archiveChangeSettings,
});

/** Settings of `quorate proof verify`. */
export const proofSettings = defineSettings({
  checkpoint: {
    kind: 'scalar',
    placeholder: 'FILE',
    description: "File containing the auditor's copy of the `quorate checkpoint` output.",
    parse: parseFile,
    requiredHint: 'FILE, the checkpoints kept by the auditor',
  },
});

/** Settings of `quorate archive write`. */
export const archiveWriteSettings = defineSettings({
  to: {
    kind: 'scalar',
    placeholder: 'DIR|s3://BUCKET/PREFIX',
    description: 'Archive location. If it already contains archive files, only new spans are added.',
    parse: parseDestination,
    requiredHint: 'DIR or s3://BUCKET/PREFIX, the archive location',
  },
  ...connectionSettings,
});
