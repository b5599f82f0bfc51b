/** Streams a node's committed log entries as a log segment (src/store/log/log-stream.ts). */
import { supportedFormatLevels } from '../../raft/format-level.ts';
import { fetchChunks, reportSkippedCells } from './fetch-json.ts';

export class LogDownload {
  readonly chunks: AsyncGenerator<Uint8Array, void, undefined>;
  /** The node's commit index and consistency mode (`cp` or `ap`), which are known once the first chunk has arrived. */
  commitIndex = 0;
  mode = '';

  /** If `afterIndex` is null, the download starts at the first entry that has not expired. */
  constructor(url: string, afterIndex: number | null, { isLinearizable = false } = {}) {
    const query = new URLSearchParams({
      ...(afterIndex !== null && { after: String(afterIndex) }),
      ...(isLinearizable && { consistency: 'linearizable' }),
      formatLevel: String(supportedFormatLevels.newest),
    });
    this.chunks = fetchChunks(url, `/api/v1/log?${query.toString()}`, 'application/octet-stream', (headers) => {
      reportSkippedCells(headers);
      this.commitIndex = Number(headers.get('quorate-commit-index'));
      this.mode = headers.get('quorate-mode') ?? '';
    });
  }
}
