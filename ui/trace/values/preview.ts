/** A one-line preview of a collapsed JSON object or array. */
import { type JsonIndex, rootNode } from './json-index.ts';

const maxPreviewChars = 160;
const maxPreviewLeaves = 20;

/**
 * Array elements tend to share their keys, so these are omitted: `user · text · Where is my parcel?`. Objects keep
 * them: `input: 12 · output: 40`.
 */
export function formatJsonPreview(json: JsonIndex, node: number): string {
  const hasKeys = json.getFirstChar(node) === '{' && (node === rootNode || json.getKey(node) !== null);
  return json
    .getLeaves(node, maxPreviewLeaves)
    .map((leaf) => {
      const key = hasKeys ? json.getKey(leaf) : null;
      const text = json.getText(leaf, maxPreviewChars);
      return key === null ? text : `${key}: ${text}`;
    })
    .join(' · ')
    .slice(0, maxPreviewChars)
    .toWellFormed();
}
