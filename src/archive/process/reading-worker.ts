/**
 * The child process in which a node reads its archive. It isolates the node and the writing process from searches, slow
 * buckets and corrupt files.
 */
import { rmSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { FileReader } from './file-reader.ts';
import { openObjectStore } from './store-ownership.ts';
import { VerifyingReader } from './verifying-reader.ts';
import type { ReaderRequest } from './reading-process.ts';
import { emitEvent, type RequestContext, serveRequests } from './worker-rpc.ts';

const [, , location = '', scratchDirectory = '', duckDbPath = '', digestDirectory = ''] = process.argv;
const shutdownController = new AbortController();
const verifyingReader = new VerifyingReader(openObjectStore(location, scratchDirectory), {
  digestDirectory,
  listener: emitEvent,
  signal: shutdownController.signal,
});
const reader = new FileReader({ verifyingReader, scratchDirectory, duckdb: duckDbPath === '' ? null : duckDbPath });

try {
  setPriority(constants.priority.PRIORITY_BELOW_NORMAL);
} catch {
  // Changing the priority may be forbidden, as in the systemd unit. The process then keeps the node's priority.
}
// Remove the leftovers of a killed process.
rmSync(scratchDirectory, { recursive: true, force: true });
serveRequests(handleRequest, () => shutdownController.abort());

function handleRequest(request: ReaderRequest, { signal }: RequestContext): Promise<unknown> {
  switch (request.kind) {
    case 'filter':
      return reader.readFilterPrefix(request.file);
    case 'leaves':
      return reader.readLeaves(request.file);
    case 'verify':
      return reader.verify(request.file);
    case 'inspect':
      return reader.inspect(request.file);
    case 'sizes':
      return reader.listSizes();
    case 'buckets':
      return reader.listBuckets(request.file, request.buckets);
    case 'rows':
      return reader.readRows(request.query);
    case 'trace':
      return reader.readTrace(request.traceId, request.locations);
    default:
      return reader.findCandidates({ ...request, signal });
  }
}
