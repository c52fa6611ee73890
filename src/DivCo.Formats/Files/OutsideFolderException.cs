namespace DivCo.Formats;

/// <summary>Thrown if a path or a link would lead out of its folder, see <see cref="FolderBounds"/>. The message names it.</summary>
public sealed class OutsideFolderException(string message) : IOException(message);
