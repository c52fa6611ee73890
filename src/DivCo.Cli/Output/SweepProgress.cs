using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Platform;

namespace DivCo.Cli.Output;

/// <summary>Live output for a running sweep: a refreshing table at a terminal, otherwise <see cref="SweepLines"/>. JSON has a line per revision.</summary>
/// <remarks>If a person watches the caller, that gets the same table as messages, instead of the lines about progress.</remarks>
internal static class SweepProgress
{
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(2);

    /// <returns>The last revision of the sweep. Null if no revision arrived.</returns>
    public static async Task<Sweep?> ShowAsync(this Terminal terminal, IAsyncEnumerable<Sweep> revisions)
    {
        Sweep? last = null;
        HashSet<string> warnings = [""];
        var skips = new SkipWarnings();
        if (!terminal.IsInteractive)
        {
            var lines = new SweepLines(terminal.Time, terminal.IsBrief);
            await using var source = revisions.GetAsyncEnumerator();
            while (await WaitAsync(source.MoveNextAsync().AsTask(), lines))
            {
                var sweep = source.Current;
                Write(lines, sweep);

                // The last revision is the command's result, which the caller writes.
                if (terminal.Json && !sweep.HasEnded())
                {
                    terminal.Out.WriteLine(JsonOutput.ToJson(sweep).ToJsonString());
                }

                Remember(sweep);
            }

            if (terminal.Screen is not null)
            {
                terminal.Write(new Message(MessageKind.Table, ""));
            }

            return last;
        }

        await terminal.ShowTableAsync(Terminal.CreateText("waiting for the sweep"), async (console, draw) =>
        {
            await foreach (var sweep in revisions)
            {
                draw(SweepTables.RenderProgress(sweep, console.Profile.Width, console.Profile.Height));
                Remember(sweep);
            }
        });
        return last;

        // A trial that waits has no new revisions, but its line becomes due.
        async Task<bool> WaitAsync(Task<bool> next, SweepLines lines)
        {
            while (last is not null && !await next.EndsWithin(_period, terminal.Time))
            {
                Write(lines, last);
            }

            return await next;
        }

        void Write(SweepLines lines, Sweep sweep)
        {
            var due = lines.Take(sweep);
            if (terminal.Screen is { } screen)
            {
                due.RemoveAll(line => line.Kind == MessageKind.Progress);
                var table = SweepTables.RenderProgress(sweep, screen.Width, screen.Height);
                due.Add(new(MessageKind.Table, screen.Render(table)));
            }

            due.ForEach(line => terminal.WriteInfo(line.Text, line.Kind));
        }

        void Remember(Sweep sweep)
        {
            last = sweep;
            foreach (var warning in skips.Take(sweep))
            {
                terminal.Write(new Message(MessageKind.Warning, warning));
            }

            if (warnings.Add(sweep.Status.Warning))
            {
                terminal.Write(new Message(MessageKind.Warning, sweep.Status.Warning));
            }
        }
    }
}
