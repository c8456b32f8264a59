// The selection and the row menus of the instance list. Both work without this script, except for "select all".

/** @returns {HTMLInputElement[]} */
function boxes() {
  return [...document.querySelectorAll("input")].filter((input) => input.getAttribute("form") === "selection");
}

function showSelection() {
  const all = document.getElementById("select-all");
  const label = document.getElementById("selected");
  if (!(all instanceof HTMLInputElement) || !label) return;
  const count = boxes().filter((box) => box.checked).length;
  all.hidden = false;
  all.checked = count > 0 && count === boxes().length;
  all.indeterminate = count > 0 && !all.checked;
  label.textContent = count > 0 ? `${count} selected` : "Select all";
  for (const button of all.form?.querySelectorAll("button") ?? []) button.disabled = count === 0;
}

/** @param {EventTarget | null} except */
function closeMenus(except) {
  for (const menu of document.querySelectorAll(".menu[open]")) {
    if (!(except instanceof Node && menu.contains(except))) menu.removeAttribute("open");
  }
}

document.addEventListener("change", ({ target }) => {
  if (target instanceof HTMLInputElement && target.id === "select-all") {
    for (const box of boxes()) box.checked = target.checked;
  }
  showSelection();
});
document.addEventListener("patched", showSelection);
window.addEventListener("pageshow", showSelection);
document.addEventListener("click", ({ target }) => closeMenus(target));
document.addEventListener("keydown", ({ key }) => key === "Escape" && closeMenus(null));
