// Places the objects of an application on a grid, from routes on the left to pods on the right.

/**
 * Return each item's column and row. An item is to the right of all its parents, and level with
 * its first child.
 * @param {{parents: number[]}[]} items Each comes after its parents.
 */
export function layOut(items) {
  const cells = items.map(() => ({ column: 0, row: -1 }));
  const children = items.map(() => /** @type {number[]} */ ([]));
  items.forEach(({ parents }, index) => {
    for (const parent of parents) {
      cells[index].column = Math.max(cells[index].column, cells[parent].column + 1);
      children[parent].push(index);
    }
  });
  // A Service without a route belongs next to its workload, not in the column of the routes.
  items.forEach(({ parents }, index) => {
    if (parents.length || !children[index].length) return;
    cells[index].column = Math.min(...children[index].map((child) => cells[child].column)) - 1;
  });

  /** @type {number[]} The first free row of each column. */
  const freeRows = [];
  /** @param {number} index @param {number} rowMin */
  function place(index, rowMin) {
    const cell = cells[index];
    cell.row = Math.max(rowMin, freeRows[cell.column] ?? 0);
    const rows = children[index].flatMap((child) =>
      cells[child].row < 0 ? place(child, cell.row) : [],
    );
    cell.row = rows[0] ?? cell.row;
    freeRows[cell.column] = cell.row + 1;
    return cell.row;
  }
  cells.forEach((cell, index) => cell.row < 0 && place(index, 0));
  return cells;
}
