/**
 * The process in which a node reads its archive. A search, a slow bucket or a damaged file never touches the node, nor the process that writes.
 */
import { rmSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { FileReader } from './file-reader.ts';
import { placeAt } from './object-store/open-place.ts';
import { VerifiedFiles } from './object-store/verified-files.ts';
import type { ReaderRequest } from './reading-process.ts';
import { emitEvent, type RequestContext, serveRequests } from './worker-rpc.ts';

const [, , place = '', scratch = '', duckdb = '', digestDirectory = ''] = process.argv;
const closing = new AbortController();
const files = new VerifiedFiles(placeAt(place, scratch), {
  digestDirectory,
  listener: emitEvent,
  signal: closing.signal,
});
const reader = new FileReader({ files, scratch, duckdb: duckdb === '' ? null : duckdb });

try {
  setPriority(constants.priority.PRIORITY_BELOW_NORMAL);
} catch {
  // This is not allowed here, as in the systemd unit, so the process keeps the priority of the node.
}
// What a process left that was killed.
rmSync(scratch, { recursive: true, force: true });
serveRequests(handleRequest, () => closing.abort());

function handleRequest(request: ReaderRequest, { signal }: RequestContext): Promise<unknown> {
  switch (request.kind) {
    case 'filter':
      return reader.filter(request.file);
    case 'leaves':
      return reader.readLeaves(request.file);
    case 'verify':
      return files.verify(request.file);
    case 'inspect':
      return reader.inspect(request.file);
    case 'trace':
      return reader.readTrace(request.traceId, request.places);
    default:
      return reader.findCandidates({ ...request, signal });
  }
}
