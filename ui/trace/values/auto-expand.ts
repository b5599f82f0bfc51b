/** Decides how much of a JSON tree to expand automatically: as much as can be read at a glance. */
import { JsonIndex, rootNode } from './json-index.ts';

/** Number of children of an object or array that are shown at a time. */
export const itemsPerPage = 100;
/** Number of lines of a long string that are shown until it is expanded. */
export const maxCollapsedLines = 12;
/** The row budget of an automatic expansion. The first level is always expanded. */
const maxExpandedRows = 30;
const charsPerRow = 50;
/** Maximum number of nested single-element arrays that expand together. */
const maxChainDepth = 4;

/** Whether the text is long, has line breaks, or is non-empty JSON. */
export const needsMultipleRows = (text: string): boolean =>
  text.length > charsPerRow || text.includes('\n') || JsonIndex.parse(text)?.hasChildren(rootNode) === true;

/**
 * Returns the nodes to expand along with `node`: up to two levels and the strings below them, within the row budget.
 */
export function getAutoExpandedNodes(json: JsonIndex, node: number): number[] {
  const firstLevel = expandNode(json, node);
  const openNodes = [...firstLevel.open];
  let { children } = firstLevel;
  let rowCount = children.length;
  for (const isLastLevel of [false, true]) {
    const expansions = children.map((child) => {
      if (json.hasChildren(child)) return isLastLevel ? noExpansion : expandNode(json, child);
      const lineCount = estimateLines(json.getText(child, maxCollapsedLines * charsPerRow));
      return lineCount === 1 ? noExpansion : { open: [child], children: [], rowCount: lineCount };
    });
    rowCount += expansions.reduce((sum, expansion) => sum + expansion.rowCount, 0);
    if (rowCount > maxExpandedRows) break;
    openNodes.push(...expansions.flatMap((expansion) => expansion.open));
    children = expansions.flatMap((expansion) => expansion.children);
  }
  return openNodes;
}

interface Expansion {
  readonly open: readonly number[];
  /** The nodes that become visible, and could be expanded next. */
  readonly children: readonly number[];
  readonly rowCount: number;
}
const noExpansion: Expansion = { open: [], children: [], rowCount: 0 };

/** Expands `node`, and descends through single-element arrays. */
function expandNode(json: JsonIndex, node: number): Expansion {
  const openNodes = [node];
  let children = json.getChildren(node);
  while (children.length === 1 && openNodes.length < maxChainDepth) {
    const [onlyChild] = children as [number];
    if (json.getKey(onlyChild) !== null || !json.hasChildren(onlyChild)) break;
    openNodes.push(onlyChild);
    children = json.getChildren(onlyChild);
  }
  return {
    open: openNodes,
    children: children.slice(0, itemsPerPage),
    rowCount: Math.min(children.length, itemsPerPage) + openNodes.length - 1,
  };
}

const estimateLines = (text: string): number =>
  needsMultipleRows(text)
    ? Math.min(
        maxCollapsedLines,
        text.split('\n').reduce((sum, line) => sum + Math.ceil((line.length + 1) / charsPerRow), 1),
      )
    : 1;
