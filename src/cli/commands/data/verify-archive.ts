/** The part of `quorate verify --url` in which a node downloads every archive file and compares it with the log. */
import { formatBytes, pluralize } from '../../../common/format.ts';
import type { FileFault } from '../../../common/archive-faults.ts';
import type { VerificationPage } from '../../../archive/archive-integrity.ts';
import { acceptTimeoutMs } from '../../../archive/file-acceptor.ts';
import { fetchMemberReports } from '../archive/archive-status.ts';
import { fetchClusterStatus } from '../../client/cluster-api.ts';
import { CommandError } from '../../command.ts';
import { fetchJson, archiveRepairHint } from '../../client/fetch-json.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { formatTable } from '../../output/table.ts';

export interface ArchiveVerdict {
  /** The number of files that were checked, and their total size including filters. */
  readonly files: number;
  readonly bytes: number;
  readonly faults: readonly FileFault[];
  /** Why some files were not checked, or null if all were. */
  readonly incomplete: string | null;
  /** Whether verification passed. A stopped archive that no node serves any longer is skipped, and passes. */
  readonly sound: boolean;
}

const emptyTotals = { files: 0, bytes: 0, faults: [] };

/** Returns null if the cluster has no archive files. Throws CommandError if the cluster is unreachable. */
export async function verifyArchive(url: string): Promise<ArchiveVerdict | null> {
  const status = await fetchClusterStatus(url);
  const { archive } = status;
  if (archive === null || (archive.files === 0 && archive.archivedTo === 0)) return null;
  const reports = await fetchMemberReports(url, status);
  const capableReport = reports.find((report) => report.status.archive?.place != null);
  if (capableReport !== undefined) return verifyOnNode(capableReport.url, archive.bytes);
  // `holdsBack` means that archiving is active, so that spans do not expire until they are archived.
  if (archive.holdsBack) return { ...emptyTotals, incomplete: 'no reachable node runs with --archive', sound: false };
  return { ...emptyTotals, incomplete: 'archiving is stopped, and no reachable node runs with --archive', sound: true };
}

async function verifyOnNode(url: string, totalBytes: number): Promise<ArchiveVerdict> {
  const bar = new ProgressBar();
  const totals = { files: 0, bytes: 0, faults: [] as FileFault[] };
  try {
    let cursor: string | null = null;
    do {
      const path = `/api/v1/cluster/archive/verification${cursor === null ? '' : `?after=${cursor}`}`;
      const page = (await fetchJson(url, path, { idleTimeoutMs: acceptTimeoutMs })) as VerificationPage;
      totals.files += page.files;
      totals.bytes += page.bytes;
      totals.faults.push(...page.faults);
      bar.show('archive', Math.min(totals.bytes, totalBytes), totalBytes);
      cursor = page.next;
    } while (cursor !== null);
    return { ...totals, incomplete: null, sound: totals.faults.length === 0 };
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    return { ...totals, incomplete: error.message.replace(/\.$/, ''), sound: false };
  } finally {
    bar.clear();
  }
}

export function renderArchiveVerdict({ files, bytes, faults, incomplete: incompleteReason }: ArchiveVerdict): string {
  const scannedSummary = `${pluralize(files, 'file')}, ${formatBytes(bytes)}`;
  const result = faults.length === 0 ? 'intact' : pluralize(faults.length, 'finding');
  const headline =
    incompleteReason === null
      ? `Archive: ${scannedSummary}: ${result}.`
      : `The archive was ${files === 0 ? 'not verified' : `only partially verified (${scannedSummary})`}: ${incompleteReason}.`;
  if (faults.length === 0) return headline;
  const rows = faults
    .toSorted((a, b) => a.name.localeCompare(b.name))
    .map(({ name, problem, reason }) => [name, problem, reason]);
  return `${headline}\n\n${formatTable(['FILE', 'PROBLEM', 'DETAIL'], rows)}\n\n${archiveRepairHint}`;
}
