using DivCo.Children;

namespace DivCo.Training.Tests.Children;

public sealed class SharedCopiesTests
{
    private static readonly CancellationToken _cancelled = new(canceled: true);

    private readonly SharedCopies _copies = new();
    private int _made;

    [Fact]
    public void A_copy_is_made_once_and_lasts_as_long_as_any_of_its_owners()
    {
        var first = Get("a");
        var second = Get("a");
        first.Dispose();
        Get("a").Dispose();
        Assert.Equal(1, _made);

        Get("b").Dispose();
        second.Dispose();
        Get("a").Dispose();
        Assert.Equal(3, _made);
    }

    [Fact]
    public void A_worker_waits_for_a_copy_that_another_one_makes_and_makes_it_if_that_one_fails()
    {
        Assert.Throws<IOException>(() => _copies.Get("a", Fail, _ => { }, _cancelled));
        Get("a").Dispose();
        Assert.Equal(1, _made);

        SharedFile Fail()
        {
            Assert.Throws<OperationCanceledException>(() => Get("a"));
            throw new IOException();
        }
    }

    [Fact]
    public void Two_children_construct_at_once_unless_the_module_is_small()
    {
        using var first = _copies.BeginConstruction(_cancelled);
        _copies.BeginConstruction(_cancelled).Dispose();
        using var second = _copies.BeginConstruction(_cancelled);
        Assert.Throws<OperationCanceledException>(() => _copies.BeginConstruction(_cancelled));

        _copies.NoteSmallModule();
        _copies.BeginConstruction(_cancelled).Dispose();
    }

    [Fact]
    public void A_worker_takes_its_state_after_all_children_have_started()
    {
        using (_copies.BeginStart())
        {
            Assert.Throws<OperationCanceledException>(() => _copies.WaitForStarts(_cancelled));
        }

        _copies.WaitForStarts(_cancelled);
    }

    [Fact]
    public void Only_the_workers_of_one_trial_share_copies()
    {
        var copies = SharedCopies.For("sweep/0");
        Assert.Same(copies, SharedCopies.For("sweep/0"));
        Assert.NotSame(copies, SharedCopies.For("sweep/1"));
    }

    /// <summary>Throws instead of waiting.</summary>
    private SharedFile Get(string key) => _copies.Get(key, () => new SharedFile(++_made), _ => { }, _cancelled);
}
