namespace DivCo.Board.Pages;

/// <summary>The facts about a request that the frame of every page needs.</summary>
/// <param name="Root">Relative path from the page to the board's root. An absolute path would fail behind an ingress that adds a prefix.</param>
/// <param name="HasSession">True if the user has a session and can log out.</param>
/// <param name="Folder">The results folder that the board shows. Empty if it shows a cluster.</param>
/// <param name="HasTokens">True if users can log in with a token.</param>
/// <param name="Place">The option with which a command finds the board's sweeps, with a space in front.</param>
public sealed record PageContext(string Root, bool HasSession, string Folder, bool HasTokens, string Place);
