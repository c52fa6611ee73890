using System.Text.Json;
using DivCo.Formats;

namespace DivCo.Cli.Connection;

/// <summary>The addresses that a server writes into its ready file.</summary>
/// <param name="Api">Null for a server without an API.</param>
internal sealed record ReadyNote(Uri? Api, Uri? Admin, int? Pid)
{
    public static ReadyNote? Read(string path) =>
        JsonSerializer.Deserialize<ReadyNote>(
            File.ReadAllText(FolderBounds.RequireRegular(path)),
            JsonSerializerOptions.Web
        );
}
