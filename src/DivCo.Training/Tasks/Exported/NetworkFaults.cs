using System.Runtime.InteropServices;
using System.Text.RegularExpressions;
using DivCo.Training.Torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>Errors from several checks of a network, collected to report all of them at once.</summary>
internal sealed partial class NetworkFaults
{
    private const int Most = 10;

    private readonly List<ExportedNetworkException> _found = [];

    /// <param name="message">Worded like the message of <see cref="ExportedNetworkException"/>.</param>
    public void Add(string message) => _found.Add(new ExportedNetworkException(message));

    /// <summary>Runs a check. If the check fails, keeps the error for <see cref="ThrowIfAny"/> and returns false.</summary>
    public bool Try(Action check)
    {
        try
        {
            check();
            return true;
        }
        catch (ExportedNetworkException e)
        {
            _found.Add(e);
            return false;
        }
    }

    /// <summary>Throws one exception for all failed checks, with a line for each. Layers with the same error share a line.</summary>
    /// <exception cref="ExportedNetworkException">A check failed.</exception>
    public void ThrowIfAny()
    {
        var lines = _found
            .SelectMany(fault => fault.Message.Split('\n'))
            .Distinct()
            .GroupBy(line => LayerName().Replace(line, ""))
            .Select(same =>
                same.Count() == 1 ? same.First() : $"{same.First()} ({same.Count()} layers have this error)"
            )
            .ToList();
        if (lines.Count > Most)
        {
            lines = [.. lines.Take(Most), $"there are more errors ({lines.Count - Most})"];
        }

        if (lines.Count > 0)
        {
            throw new ExportedNetworkException(string.Join('\n', lines), _found[0]);
        }
    }

    [GeneratedRegex(@"\Aits layer \S+")]
    private static partial Regex LayerName();
}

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
