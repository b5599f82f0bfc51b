/** Saves a trace as a self-contained HTML file: the viewer from ui/saved with the trace embedded. It works offline. */
import viewerHtml from '../saved/saved.tsx?page';
import { assignedColors, hashServiceName } from '../colors.ts';
import { currentLocation } from '../router.ts';
import { saveFile } from '../shared/save-file.ts';
import { getNodeUrl } from '../proxy-path.ts';
import { embedTrace, type SavedTrace } from '../saved/saved-trace.ts';
import type { AnalyzedTrace } from './worker-protocol.ts';
import type { TraceReader } from './trace-reader.ts';
import { initialAgentRunLimitBytes } from './trace-state.ts';

export async function saveTrace(
  traceId: string,
  { trace, title, source }: AnalyzedTrace,
  reader: TraceReader,
): Promise<void> {
  const [bytes, run] = await Promise.all([reader.getBytes(), reader.getAgentRun(initialAgentRunLimitBytes)]);
  const compressedStream = bytes.stream().pipeThrough(new CompressionStream('gzip'));
  const serviceHashes = new Set(Array.from(new Set(trace.service), (id) => hashServiceName(trace.strings[id] ?? '')));
  const savedTrace: SavedTrace = {
    id: traceId,
    title,
    colors: [...assignedColors.peek()].filter(([hash]) => serviceHashes.has(hash)),
    source,
    from: getNodeUrl(),
    savedMs: Date.now(),
    parameters: currentLocation.peek().parameters,
    run,
    spans: await encodeBase64(await new Response(compressedStream).blob()),
  };
  saveFile(`${title} ${traceId.slice(0, 8)}.html`, 'text/html', embedTrace(viewerHtml, savedTrace));
}

function encodeBase64(blob: Blob): Promise<string> {
  const reader = new FileReader();
  return new Promise((resolve, reject) => {
    reader.addEventListener('load', () => resolve((reader.result as string).replace(/^[^,]*,/, '')));
    reader.addEventListener('error', () =>
      reject(new Error('The browser could not create the file. Try another browser.')),
    );
    reader.readAsDataURL(blob);
  });
}
