/** The argument `archive` of the MCP tools, which works like the parameter of the HTTP API. */
import { z } from 'zod';
import { limits } from '../../common/limits.ts';
import { type ArchiveMode, expectsArchive, type SourceRequest } from '../../service/read-sources.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';

export const archiveArgument = z.literal(false).optional().describe('false skips archived spans');

export const toArchiveMode = (archive: false | undefined): ArchiveMode => (archive === false ? 'never' : 'auto');

/** Runs an aggregation as a long query if it includes the archive, for no longer than an MCP client waits. */
export async function runForSources<Result>(
  reads: TraceReadApi,
  sources: SourceRequest,
  read: (reads: TraceReadApi) => Promise<Result>,
): Promise<Result> {
  if (!(await expectsArchive(reads.searches, sources))) return read(reads);
  return reads.runLong({ timeoutMs: limits.archiveSearchMs }, read);
}
