using System.Runtime.CompilerServices;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Tasks.Data;

namespace DivCo.Training.Tests.Data;

/// <summary>Tests of data sets that several trials on a server share. Some of the data sets are on disks that don't respond.</summary>
public sealed class DatasetCatalogTests
{
    private static readonly TimeSpan _soon = TimeSpan.FromSeconds(30);

    [Fact]
    public async Task A_data_set_that_does_not_respond_blocks_only_its_own_trials_which_see_its_progress()
    {
        using var answers = new ManualResetEventSlim();
        using var asked = new ManualResetEventSlim();
        var hung = Task.Run(() => Open("hung", () =>
            {
                ReadingScope.Report("3 of 7");
                asked.Set();
                answers.Wait(TestContext.Current.CancellationToken);
                return new Images();
            }));
        Assert.True(asked.Wait(_soon, TestContext.Current.CancellationToken));
        Assert.NotNull(
            await Task.Run(() => Open("other", () => new Images()))
                .WaitAsync(_soon, TestContext.Current.CancellationToken)
        );

        using var cancel = new CancellationTokenSource();
        var shown = new List<string>();
        using (
            new ReadingScope(
                text =>
                {
                    shown.Add(text);
                    cancel.Cancel();
                },
                TimeSpan.Zero,
                cancel.Token
            )
        )
        {
            Assert.Throws<OperationCanceledException>(() => Open("hung", () => new Images()));
        }

        Assert.Equal(["3 of 7", ""], shown);
        Assert.False(hung.IsCompleted);
        answers.Set();
        await hung;
    }

    [Fact]
    public void Used_data_sets_stay_and_unused_ones_are_evicted()
    {
        var used = Open("used", () => new Images());
        var unused = Enumerable.Range(0, 12).Select(i => Reference($"unused-{i}")).ToList();
        GC.Collect();
        GC.WaitForPendingFinalizers();
        Assert.InRange(unused.Count(set => set.TryGetTarget(out _)), 0, 4);
        Assert.Same(used, Open("used", () => throw new InvalidOperationException("read again")));
    }

    [MethodImpl(MethodImplOptions.NoInlining)]
    private static WeakReference<Dataset> Reference(string name) => new(Open(name, () => new Images()));

    private static Dataset Open(string name, Func<Dataset> open) => DatasetCatalog.Open(Request(name), _ => ("", open));

    private static DatasetRequest Request(string name) => new($"test-{name}", Split.Train, 1000, 3, null);

    private sealed class Images() : LabelledImages("images", 3, 1000, sha256: "")
    {
        public override int Count => 100;

        public override IReadOnlyList<string> ClassNames => ["all"];

        public override int Label(int index) => 0;

        private protected override void Copy(int index, Augmentation augmentation, Span<float> chw) => chw.Clear();
    }
}
