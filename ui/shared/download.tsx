/**
 * Runs one download at a time, and shows its progress. A file is saved only at the end, so an interrupted download
 * leaves none. An incomplete one is marked in its name and in its last line.
 */
import './download.css';
import { signal } from '@preact/signals';
import { byteOrderMark } from '../../src/common/csv.ts';
import {
  exportFileTypes,
  type ExportProgress,
  formatIncompleteLine,
  readExportStream,
} from '../../src/common/export-stream.ts';
import { ndjsonContentType } from '../../src/common/query-stream.ts';
import { ApiError, createCutOffError, getErrorMessage, readResponseLines, sendRequest } from '../api.ts';
import { pluralize } from '../format.ts';
import { saveFile } from './save-file.ts';

export interface DownloadControl {
  readonly signal: AbortSignal;
  /** `fraction` is null if the total is unknown. */
  readonly onProgress: (progress: Pick<ExportProgress, 'rows'> & { readonly fraction: number | null }) => void;
}

export interface DownloadedFile {
  readonly parts: BlobPart[];
  readonly isComplete: boolean;
  readonly warnings: readonly string[];
}

const mimeTypes = {
  csv: 'text/csv',
  json: 'application/json',
  jsonl: 'application/jsonl',
  xlsx: exportFileTypes.xlsx.contentType,
} as const;

type DownloadState =
  | ({ readonly cancel: () => void } & Parameters<DownloadControl['onProgress']>[0])
  | { readonly message: string };

export const downloadState = signal<DownloadState | null>(null);

/** Replaces a download that is still running. Never rejects. */
export async function download(
  name: string,
  extension: keyof typeof mimeTypes,
  fetchFile: (control: DownloadControl) => Promise<DownloadedFile>,
): Promise<void> {
  const previous = downloadState.peek();
  if (previous !== null && 'cancel' in previous) previous.cancel();
  const controller = new AbortController();
  const setState = (state: DownloadState | null): void => {
    if (!controller.signal.aborted) downloadState.value = state;
  };
  const cancel = (): void => {
    setState(null);
    controller.abort();
  };
  setState({ cancel, rows: 0, fraction: null });
  try {
    const onProgress: DownloadControl['onProgress'] = (progress) => setState({ cancel, ...progress });
    const { parts, isComplete, warnings } = await fetchFile({ signal: controller.signal, onProgress });
    controller.signal.throwIfAborted();
    const reasons = warnings.join(' ');
    const content = [...(extension === 'csv' ? [byteOrderMark] : []), ...parts];
    // The server marks a spreadsheet.
    if (!isComplete && extension !== 'xlsx') content.push(formatIncompleteLine(reasons));
    saveFile(`${name}${isComplete ? '' : ' incomplete'}.${extension}`, mimeTypes[extension], content);
    setState(
      isComplete && reasons === ''
        ? null
        : { message: `${isComplete ? '' : 'The download is incomplete. '}${reasons}` },
    );
  } catch (error) {
    setState({ message: `The download failed, and no file was saved: ${getErrorMessage(error)}` });
  }
}

/** Reads a route of `/api/v1/export`. Throws ApiError. */
export async function fetchExport(
  path: string,
  { signal: abortSignal, onProgress }: DownloadControl,
): Promise<DownloadedFile> {
  const response = await sendRequest(path, { signal: abortSignal, headers: { accept: ndjsonContentType } });
  const parts: Blob[] = [];
  const outcome = await readExportStream(readResponseLines(response, abortSignal), ({ data, base64, progress }) => {
    // A browser can move blobs to its disk, but not strings.
    if (data !== undefined) parts.push(new Blob([data]));
    if (base64 !== undefined) parts.push(new Blob([Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0))]));
    onProgress(progress);
  });
  if (outcome.kind === 'truncated') throw createCutOffError();
  if (outcome.kind === 'error') throw new ApiError(outcome.error.code, outcome.error.message);
  return { ...outcome, parts };
}

export function DownloadStatus() {
  const state = downloadState.value;
  if (state === null) return null;
  if ('message' in state)
    return (
      <div class="notice toolbar warn download-status">
        <span role="status">{state.message}</span>
        <button onClick={() => (downloadState.value = null)}>Dismiss</button>
      </div>
    );
  return (
    <div class="notice toolbar download-status">
      <span role="status">Preparing the file.</span>
      <progress aria-label="Export progress" {...(state.fraction !== null && { value: state.fraction })} />
      <span>{pluralize(state.rows, 'row')}</span>
      <button onClick={state.cancel}>Cancel</button>
    </div>
  );
}
