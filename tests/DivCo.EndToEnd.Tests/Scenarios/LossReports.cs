using System.Text;
using System.Text.Json;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Step and quorum epoch of a line in metrics.jsonl that reports losses.</summary>
internal sealed record LossReport(int Step, uint Epoch);

/// <summary>Reader for the losses of a sweep's only trial. It reads metrics.jsonl on disk, so it needs no running server.</summary>
internal sealed class LossReports(string results, string sweep)
{
    private const int TailBytes = 4096;
    private readonly string _file = Path.Combine(results, sweep, "trials", "0", "metrics.jsonl");

    /// <summary>All reports in the order of the file. A trial that returns to a checkpoint removes those of later steps.</summary>
    public IReadOnlyList<LossReport> All => [.. File.ReadLines(_file).Select(Parse).OfType<LossReport>()];

    /// <summary>Reported steps in the order of the file.</summary>
    public IReadOnlyList<int> Steps => [.. All.Select(report => report.Step)];

    /// <summary>Returns the newest report. Null if there is none yet.</summary>
    public LossReport? Last()
    {
        try
        {
            using var file = new FileStream(
                _file,
                FileMode.Open,
                FileAccess.Read,
                FileShare.ReadWrite | FileShare.Delete
            );
            file.Position = Math.Max(0, file.Length - TailBytes);
            using var reader = new StreamReader(file, Encoding.UTF8);
            return reader.ReadToEnd().Split('\n').Select(Parse).LastOrDefault(report => report is not null);
        }
        catch (IOException)
        {
            // The file doesn't exist yet, or was just replaced by a shorter one.
            return null;
        }
    }

    /// <summary>Waits for a report of a newer quorum epoch (set of workers) than <paramref name="epoch"/>, or for that of the last step.</summary>
    /// <param name="lastWords">Returns the complete output of the process that trains. Null while the process runs.</param>
    public Task<LossReport> After(uint epoch, int lastStep, Func<string?> lastWords, Func<string> instead) =>
        Deadline.Until(
            $"the next update after epoch {epoch}",
            () =>
                Task.FromResult(
                    lastWords() is var words && Last() is { } last && (last.Epoch > epoch || last.Step >= lastStep)
                        ? last
                    : words is null ? null
                    : throw new InvalidOperationException(
                        $"Waited for the next update after epoch {epoch}, but nothing trains any more. {instead()}. {words}"
                    )
                ),
            TimeSpan.FromMinutes(2),
            instead,
            period: TimeSpan.FromMilliseconds(10)
        );

    /// <summary>Returns null if the line has no losses or is incomplete.</summary>
    private static LossReport? Parse(string line)
    {
        try
        {
            var entry = JsonSerializer.Deserialize<JsonElement>(line);
            return !entry.GetProperty("kind").ValueEquals("losses")
                ? null
                : new LossReport(entry.GetProperty("step").GetInt32(), entry.GetProperty("epoch").GetUInt32());
        }
        catch (JsonException)
        {
            return null;
        }
    }
}
