/** `quorate archive accept`: makes the cluster trust an archive file that differs from its record in the log. */
import { pluralize } from '../../../common/format.ts';
import { describeFault } from '../../../common/archive-faults.ts';
import { acceptTimeoutMs } from '../../../archive/file-acceptor.ts';
import type { FileInspection } from '../../../archive/archive-integrity.ts';
import { getContentKind, toFilterKey, toParquetKey } from '../../../archive/file-name.ts';
import { ticketSetting } from '../../../config/client-flags.ts';
import { createBooleanSetting } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';
import { fetchClusterResponse, fetchMemberStatus } from '../../client/cluster-api.ts';
import { CommandError } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson, clientTimeoutMs } from '../../client/fetch-json.ts';
import { formatTable } from '../../output/table.ts';
import { archiveChangeSettings } from './change-settings.ts';

/** Returns the singular noun for a row of the file. */
const getRowNoun = ({ name }: FileInspection['file']): string =>
  getContentKind(name) === 'records' ? 'log record' : 'span';

const acceptPath = '/api/v1/cluster/archive/accept';
const idleTimeoutMs = acceptTimeoutMs + clientTimeoutMs;

const archiveAcceptSettings = defineSettings({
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

export const archiveAccept = defineClientCommand({
  command: 'accept <file>',
  describe: 'Accept an archive file that fails verification because it was lost or manually rewritten',
  args: { file: 'File name, as reported by `quorate verify --url` or in an error message' },
  settings: archiveAcceptSettings,
  run: async ({ url, ticket, lost, yes, 'accept-loss': acceptLoss }, argv) => {
    const leaderUrl = await findLeaderUrl(url);
    const fileName = String(argv['file']);
    const notFoundMessage = `file ${fileName} not found in the archive: run \`quorate verify --url\` to list the files that fail verification`;
    const send = (body: object): Promise<unknown> =>
      fetchJson(leaderUrl, acceptPath, { body, notFoundMessage, idleTimeoutMs });
    const inspection = (await send({ file: fileName, ticket })) as FileInspection;
    if (inspection.faults.length === 0) {
      process.stdout.write(`${toParquetKey(inspection.file.name)} matches the log, so there is nothing to accept.\n`);
      return;
    }
    process.stdout.write(`${describeInspection(inspection)}\n\n`);
    requireAcceptable(inspection, lost);
    if (!yes) {
      process.stdout.write(`${describeEffect(inspection)} Nothing was changed. Add --yes to proceed.\n`);
      return;
    }
    const sha256 = inspection.stored?.sha256 ?? null;
    const { replacedBy } = (await send({
      file: fileName,
      ticket,
      accept: { sha256, ...(acceptLoss && { acceptLoss }) },
    })) as {
      readonly replacedBy: string | null;
    };
    process.stdout.write(
      replacedBy === null
        ? `Accepted. The file has no remaining ${getRowNoun(inspection.file)}s and is no longer part of the archive.\n`
        : `Accepted. Its ${getRowNoun(inspection.file)}s are now in ${replacedBy}.\n`,
    );
  },
});

/** Returns the leader's URL. Falls back to `url`, which may be a gateway, if the leader cannot be reached directly. */
async function findLeaderUrl(url: string): Promise<string> {
  const { status, headers } = await fetchClusterResponse(url);
  // The status describes only the first of several cells, whose leader may not have the file. Let the gateway decide.
  if (headers.has('quorate-skipped-cells')) return url;
  const { id, http } = status.members.find((member) => member.id === status.leader) ?? {};
  if (id === undefined || id === status.id || http == null) return url;
  return fetchMemberStatus({ id, http }, status.clusterId).then(
    () => http,
    () => url,
  );
}

function describeInspection({ file, faults, stored }: FileInspection): string {
  const table = formatTable(
    ['', 'BYTES', `${getRowNoun(file)}s`.toUpperCase(), 'SHA-256'],
    [
      ['in the log', String(file.bytes), String(file.spans), file.sha256],
      ['stored', String(stored?.bytes ?? '-'), String(stored?.spans ?? '-'), stored?.sha256 ?? '-'],
    ],
  );
  return `${faults.map((fault) => `The ${describeFault(fault)}.`).join('\n')}\n\n${table}`;
}

function requireAcceptable({ stored }: FileInspection, isLost: boolean): void {
  if (stored === null && !isLost)
    throw new CommandError('the file is missing: restore it from a copy, or add --lost if it is permanently lost');
  if (stored !== null && isLost) throw new CommandError('--lost does not apply, because the file exists');
  if (stored?.spans === null)
    throw new CommandError(
      'not a valid Parquet file: restore it from a copy, or move it out of the archive and retry with --lost',
    );
}

function describeEffect({ file, faults, stored }: FileInspection): string {
  if (stored === null)
    return `This discards the file's ${pluralize(file.spans, getRowNoun(file))} and deletes any old versions of the file from the bucket.`;
  const mayLoseProofs = file.tree !== undefined && faults.some(({ name }) => name === toFilterKey(file.name));
  const proofWarning = mayLoseProofs ? ' If the hash tree in the filter is corrupt, they can no longer be proven.' : '';
  if (stored.sha256 === file.sha256)
    return `The ${getRowNoun(file)}s are intact. This rewrites them with a new filter.${proofWarning}`;
  const warning =
    stored.bytes === file.bytes
      ? 'The size is unchanged, which suggests corruption rather than a deliberate rewrite. '
      : '';
  return `${warning}The stored ${getRowNoun(file)}s will be served as they are, including any modifications, and all versions of the old file will be deleted.${proofWarning}`;
}
