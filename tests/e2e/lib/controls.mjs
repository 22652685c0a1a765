// Uses the player's controls as a viewer does.

/** Opens a menu in a page or a locator, and picks the choice whose text has `choice`. */
export async function choose(scope, menu, choice) {
  await scope.getByRole('button', { name: menu, exact: true }).click();
  await scope.getByRole('menuitemradio', { name: choice }).click();
}
