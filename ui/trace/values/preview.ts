/** A one-line preview of a collapsed JSON object or array. */
import { type JsonIndex, rootNode } from './json-index.ts';

const maxPreviewChars = 160;
const maxPreviewLeaves = 20;

/**
 * The elements of an array tend to have the same keys, so their preview omits the keys:
 * `user · text · Where is my parcel?`. The preview of an object includes them: `input: 12 · output: 40`.
 */
export function formatJsonPreview(json: JsonIndex, node: number): string {
  const shouldShowKeys = json.getFirstChar(node) === '{' && (node === rootNode || json.getKey(node) !== null);
  return json
    .getLeaves(node, maxPreviewLeaves)
    .map((leaf) => {
      const key = shouldShowKeys ? json.getKey(leaf) : null;
      const text = json.getText(leaf, maxPreviewChars);
      return key === null ? text : `${key}: ${text}`;
    })
    .join(' · ')
    .slice(0, maxPreviewChars)
    .toWellFormed();
}
