/** Tests the call tree, self times and flame graph on a five-node profile that is small enough to verify manually. */
import { expect, test } from 'vitest';
import { buildCallTree, type CpuProfile, renderFlameGraph, sumSelfTimes } from '../../bench/profiling/cpu-profile.ts';

const createNode = (
  id: number,
  functionName: string,
  children: number[] = [],
  url = '',
): CpuProfile['nodes'][number] => ({
  id,
  callFrame: { functionName, url, lineNumber: 9 },
  children,
});

const file = 'file:///home/quorate/src/store/blocks/block.ts';
/** Nodes 4 and 5 are the same function, compiled twice by V8. */
const profile: CpuProfile = {
  nodes: [
    createNode(1, '(root)', [2, 3]),
    createNode(2, '(idle)'),
    createNode(3, 'seal', [4, 5], file),
    createNode(4, '', [], file),
    createNode(5, '', [], file),
  ],
  samples: [2, 3, 4, 5, 3],
  timeDeltas: [1_000, 10, 20, 40, 5],
};

test('sums callee times into totals, merges identical callees, and excludes idle time', () => {
  const tree = buildCallTree(profile, '/home/quorate');
  expect([tree.totalUs, tree.selfUs]).toEqual([75, 0]);
  const seal = tree.children.get('seal src/store/blocks/block.ts:10');
  expect([seal?.totalUs, seal?.selfUs]).toEqual([75, 15]);
  expect([...(seal?.children.values() ?? [])].map(({ name, totalUs }) => [name, totalUs])).toEqual([
    ['(anonymous) src/store/blocks/block.ts:10', 60],
  ]);
});

test('lists self times in descending order, covering all non-idle time', () => {
  expect(sumSelfTimes(buildCallTree(profile, '/home/quorate'))).toEqual([
    ['(anonymous) src/store/blocks/block.ts:10', 60],
    ['seal src/store/blocks/block.ts:10', 15],
  ]);
});

test("escapes the flame graph's embedded JSON, and loads no external resources", () => {
  const hostileTree = buildCallTree(
    { ...profile, nodes: [createNode(1, '(root)', [3]), createNode(3, '</script><b>')] },
    '/',
  );
  const page = renderFlameGraph(hostileTree, 'a title with </script>');
  expect(page.match(/<\/script>/g)).toHaveLength(1);
  expect(page).not.toMatch(/\b(?:src|href)=/);
  const [, json = ''] = /const tree = (.*);/.exec(page) ?? [];
  expect(JSON.parse(json)).toEqual(['all', 15, 0, [['</script><b>', 15, 15, []]]]);
});
