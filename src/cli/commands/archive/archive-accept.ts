/** `quorate archive accept`: makes the cluster trust an archive file that differs from its record in the log. */
import { describeFault } from '../../../common/archive-faults.ts';
import { acceptTimeoutMs } from '../../../archive/file-acceptor.ts';
import type { FileInspection } from '../../../archive/archive-integrity.ts';
import { toFilterKey, toSpansKey } from '../../../archive/file-name.ts';
import { archiveAcceptSettings } from '../../../config/command-flags.ts';
import { requestCluster, requestMemberStatus } from '../../client/cluster-api.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { fetchJson, clientTimeoutMs } from '../../client/fetch-json.ts';
import { formatTable } from '../../output/table.ts';

const path = '/api/v1/cluster/archive/accept';
const idleTimeoutMs = acceptTimeoutMs + clientTimeoutMs;

export const archiveAccept = defineCommand({
  command: 'accept <file>',
  describe: 'Accept an archive file that fails verification because it was rewritten by hand, or is lost',
  args: { file: 'The name that `quorate verify --url` or an error reports' },
  settings: archiveAcceptSettings,
  run: async ({ url, ticket, lost, yes }, argv) => {
    const leaderUrl = await findLeaderUrl(url);
    const file = String(argv['file']);
    const notFoundMessage = `The archive has no file ${file}. \`quorate verify --url\` lists the files that fail verification.`;
    const send = (body: object): Promise<unknown> =>
      fetchJson(leaderUrl, path, { body, notFoundMessage, idleTimeoutMs });
    const inspection = (await send({ file, ticket })) as FileInspection;
    if (inspection.faults.length === 0) {
      process.stdout.write(`${toSpansKey(inspection.file.name)} matches the log, so there is nothing to accept.\n`);
      return;
    }
    process.stdout.write(`${describeInspection(inspection)}\n\n`);
    requireAcceptable(inspection, lost);
    if (!yes) {
      process.stdout.write(`${describeEffect(inspection)} Nothing was changed: add --yes to do it.\n`);
      return;
    }
    const sha256 = inspection.stored?.sha256 ?? null;
    const { replacedBy } = (await send({ file, ticket, accept: { sha256 } })) as { readonly replacedBy: string | null };
    process.stdout.write(
      replacedBy === null
        ? 'Accepted. The file has no spans left, and is no longer a part of the archive.\n'
        : `Accepted. Its spans are now in ${replacedBy}.\n`,
    );
  },
});

/** Falls back to `url`, which may be a gateway, if the leader cannot be reached directly. */
async function findLeaderUrl(url: string): Promise<string> {
  const status = await requestCluster(url);
  const { id, http } = status.members.find((member) => member.id === status.leader) ?? {};
  if (id === undefined || id === status.id || http == null) return url;
  return requestMemberStatus({ id, http }, status.clusterId).then(
    () => http,
    () => url,
  );
}

function describeInspection({ file, faults, stored }: FileInspection): string {
  const table = formatTable(
    ['', 'BYTES', 'SPANS', 'SHA-256'],
    [
      ['in the log', String(file.bytes), String(file.spans), file.sha256],
      ['stored', String(stored?.bytes ?? '-'), String(stored?.spans ?? '-'), stored?.sha256 ?? '-'],
    ],
  );
  return `${faults.map((fault) => `The ${describeFault(fault)}.`).join('\n')}\n\n${table}`;
}

function requireAcceptable({ stored }: FileInspection, isLost: boolean): void {
  if (stored === null && !isLost)
    throw new CommandError('Restore the file from a copy. If it is lost for good, run this command with --lost.');
  if (stored !== null && isLost) throw new CommandError('The file exists, so --lost does not apply.');
  if (stored?.spans === null)
    throw new CommandError(
      'It is not a valid Parquet file. Restore it from a copy, or move it out of the archive and run this command with --lost.',
    );
}

function describeEffect({ file, faults, stored }: FileInspection): string {
  if (stored === null)
    return `This gives up the file's ${file.spans} spans, and deletes any old versions of it from the bucket.`;
  const mayLoseProofs = file.tree !== undefined && faults.some(({ name }) => name === toFilterKey(file.name));
  const proofWarning = mayLoseProofs ? ' If the hash tree in the filter is damaged, they can no longer be proven.' : '';
  if (stored.sha256 === file.sha256)
    return `The spans are intact. This rewrites them with a new filter.${proofWarning}`;
  const warning =
    stored.bytes === file.bytes
      ? 'The size is unchanged, which suggests corruption rather than a deliberate rewrite. '
      : '';
  return `${warning}This serves the stored spans from now on, whatever was changed in them, and deletes the old file with all its versions.${proofWarning}`;
}
