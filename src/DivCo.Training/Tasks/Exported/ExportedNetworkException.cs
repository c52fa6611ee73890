using System.Runtime.InteropServices;
using DivCo.Training.Torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// Thrown if the network in a file can't be trained. The message says what is wrong and what to do, without naming the file: "it isn't a ZIP archive;
/// save ...".
/// </summary>
public sealed class ExportedNetworkException(string message, Exception? inner = null) : Exception(message, inner)
{
    private const int LongestQuote = 100;

    /// <summary>
    /// Makes a name from the file safe to show: shortens it, and removes control characters, which could change the user's terminal.
    /// </summary>
    internal static string Quote(string text)
    {
        var plain = string.Concat(text.Select(letter => char.IsControl(letter) ? ' ' : letter));
        return plain.Length > LongestQuote ? plain[..LongestQuote] + "..." : plain;
    }

    /// <summary>Returns the line of libtorch's error that gives the reason, without the stack trace of the compiled code.</summary>
    internal static string Quote(ExternalException error) => Quote(TorchError.Describe(error));
}
