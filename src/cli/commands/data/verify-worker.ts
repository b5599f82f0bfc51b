/**
 * The child process in which `quorate verify` reads a copy of a data directory. If corruption crashes it, the parent
 * reports the crash.
 */
import { openRealPlatform } from '../../../platform/real/platform.ts';
import type { LogIndex } from '../../../raft/types.ts';
import type { Finding } from '../../../store/finding.ts';
import { type VerifiedDirectory, verifyDirectory } from '../../../recovery/verify-directory.ts';

export type WorkerMessage =
  | { readonly kind: 'finding'; readonly finding: Finding }
  | { readonly kind: 'progress'; readonly index: LogIndex; readonly last: LogIndex }
  | { readonly kind: 'failed'; readonly error: string }
  | { readonly kind: 'verified'; readonly verified: VerifiedDirectory };

const entriesPerProgressMessage = 256;
const sendToParent = (message: WorkerMessage): void => void process.send?.(message);

const [, , dataDir = ''] = process.argv;
try {
  const { disk, codec } = await openRealPlatform({ dataDir });
  const summary = await verifyDirectory({
    disk,
    codec,
    onFinding: (finding) => sendToParent({ kind: 'finding', finding }),
    onProgress: (index, last) => {
      if (index % entriesPerProgressMessage === 0) sendToParent({ kind: 'progress', index, last });
    },
  });
  sendToParent({ kind: 'verified', verified: summary });
} catch (error) {
  sendToParent({ kind: 'failed', error: error instanceof Error ? error.message : String(error) });
}
process.disconnect?.();
