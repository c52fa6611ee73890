using System.CommandLine;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Images;

namespace DivCo.Cli.Commands;

/// <summary><c>divco cache</c>: shows or clears the prepared images on this machine.</summary>
internal static class CacheCommand
{
    public static readonly Option<bool> Clear = new("--clear")
    {
        Description = "Delete all that divco can make again. Packs whose source files are gone stay",
    };

    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken _)
    {
        var folder = CacheFolder.Root;
        if (arguments.GetValue(Clear))
        {
            CacheContents.Clear(folder);
        }

        var items = CacheContents.List(folder).Where(item => item.Bytes > 0).ToList();
        var lines = items.Select(item =>
            $"\n{CountText.FormatBytes(item.Bytes), 9}  {item.Content}"
            + (item.IsData ? $"; never cleared, because its source files are gone: {item.Path}" : "")
        );
        var bytes = items.Sum(item => item.Bytes);
        terminal.WriteResult(
            new
            {
                folder,
                bytes,
                items,
            },
            $"{CountText.FormatBytes(bytes)} in {folder}{string.Concat(lines)}"
        );
        return Task.FromResult(ExitCode.Ok);
    }
}
