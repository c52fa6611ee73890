using System.IO.Hashing;
using System.Text;
using DivCo.Engine.RandomNumbers;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>
/// The user's own terms in one update. Each slice of the batch computes them for its rows, and the update trains on their means, as DDP does. Without
/// <c>model.losses</c>, there are none.
/// </summary>
internal sealed class OwnTerms
{
    private readonly AlternatingTask _task;
    private readonly NetworkRole _trained;
    private readonly Func<int, int> _countUpdates;
    private readonly List<(LossMethod Term, LossSettings Settings)> _terms;

    /// <param name="countUpdates">Returns the number of the network's updates before this one, for a step.</param>
    public OwnTerms(AlternatingTask task, NetworkRole trained, Func<int, int> countUpdates)
    {
        _task = task;
        _trained = trained;
        _countUpdates = countUpdates;
        _terms =
        [
            .. from term in Losses?.Methods ?? []
            let settings = LossSettings.Parse(task.Config.Spec, term.Name)
            where term.Network == trained && (settings.Weight > 0 || term.IsAdversarial)
            select (term, settings),
        ];
    }

    /// <summary>True if one of the terms replaces the built-in adversarial loss.</summary>
    public bool AreAdversarial => _terms.Exists(one => one.Term.IsAdversarial);

    public bool Exist => _terms.Count > 0;

    public IEnumerable<string> SumNames => _terms.Select(one => one.Term.Metric);

    /// <summary>The buffers of the terms' module, if it has any.</summary>
    public IReadOnlyList<RunningStatistics> RunningStatistics =>
        Torch.RunningStatistics.CreateList(Losses?.Buffers, calls: 1);

    private AlternatingNetworks Networks => _task.Networks;

    private ModuleLosses? Losses => Networks.Losses;

    private bool TrainsGenerator => _trained == NetworkRole.Generator;

    private IEnumerable<(LossMethod Term, LossSettings Settings)> Due =>
        _terms.Where(one => _task.Inputs.Decide(step => _countUpdates(step) % one.Settings.Every == 0));

    /// <summary>Computes the terms of this step for a shard. An adversarial one gets each judged batch, and the others only the queries.</summary>
    /// <param name="judgeReals">Returns the real images with their results. It's only called if a term needs them, and at most once.</param>
    /// <param name="fakes">The judged batches, the queries first.</param>
    /// <param name="networkChanges">The changes to the trained network's buffers. Those that are 0 get the changes that the terms make.</param>
    /// <returns>The sums, and the changes to the buffers of the terms' module.</returns>
    public (List<NamedSum> Sums, FlatTensors? Changes) Compute(
        ShardBatches batches,
        Func<JudgedBatch> judgeReals,
        JudgedBatch[] fakes,
        FlatTensors[] networkChanges
    )
    {
        var due = Due.Select(one => one.Term).ToList();
        var reals = !TrainsGenerator || due.Exists(NeedsRealResults) ? judgeReals() : null;
        var changes = batches.NewChanges(Losses);
        return (due.ConvertAll(Sum), changes);

        NamedSum Sum(LossMethod term)
        {
            var given = term.IsAdversarial ? fakes : fakes[..1];
            var values = Array.ConvertAll(given, batch =>
            {
                var value = Call(term, batches, reals, batch);
                CollectChanges(term, changes, share: 1.0 / given.Length, networkChanges);
                return value;
            });
            return new(term.Metric, values.Aggregate(add), given.Length);
        }
    }

    /// <summary>Returns the terms of this step with their weights.</summary>
    /// <param name="means">The means of the results of <see cref="Compute"/> over all shards.</param>
    public IEnumerable<LossTerm> CreateTerms(IReadOnlyDictionary<string, Tensor> means) =>
        Due.Select(one => new LossTerm(
            one.Term.Metric,
            one.Settings.Weight * one.Settings.Every,
            means[one.Term.Metric]
        ));

    private static bool NeedsRealResults(LossMethod term) =>
        Array.Exists(term.Inputs, input =>
            input is LossInput.RealLogits or LossInput.RealFeatures or LossInput.RealOutputs
        );

    private Tensor Call(LossMethod term, ShardBatches batches, JudgedBatch? reals, JudgedBatch fakes)
    {
        using var scope = NewDisposeScope();

        // The noise follows from the name, so that it stays the same if the user adds another term.
        var element = XxHash32.HashToUInt32(Encoding.UTF8.GetBytes(term.Name));
        var seed = batches.DrawSeed(StreamPurpose.LossNoise, fakes.Number, element);
        return Losses!.Compute(term, Array.ConvertAll(term.Inputs, Find), seed, ListLeaves).MoveToOuterDisposeScope();

        // A term gets its own objects, which it may dispose. Those without a graph are also copies.
        object Find(LossInput input) =>
            input switch
            {
                LossInput.Reals => TrainsGenerator ? batches.Tensors.Reals.clone() : reals!.Images.alias(),
                LossInput.Fakes => fakes.Images.alias(),
                LossInput.Conditions => ModuleInstance.ConvertConditions(batches.Tensors.Conditions),
                LossInput.Latents => batches.LatentsOf(fakes.Number).clone(),
                LossInput.RealLogits => reals!.Results[0].alias(),
                LossInput.FakeLogits => fakes.Results[0].alias(),
                LossInput.RealFeatures => reals!.Results[1].contiguous(),
                LossInput.FakeFeatures => fakes.Results[1].contiguous(),
                LossInput.RealOutputs => Array.ConvertAll(reals!.Results, result => result.contiguous()),
                LossInput.FakeOutputs => Array.ConvertAll(fakes.Results, result => result.contiguous()),
                LossInput.Generator => ((ModuleNetwork)Networks.Generator).Lend(Networks.GeneratorStatistics),
                LossInput.Discriminator => ((ModuleNetwork)Networks.Discriminator).Lend(
                    Networks.DiscriminatorStatistics
                ),
                LossInput.Step => _task.Inputs.Decide(step => step),
            };
    }

    /// <remarks>A layer that only a term calls, such as a classifier with spectral norm, needs that term's changes.</remarks>
    private void CollectChanges(LossMethod term, FlatTensors? changes, double share, FlatTensors[] networkChanges)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        changes?.Buffer.add_(Losses!.ReadChanges(Losses.Buffers!), share);
        var lent = TrainsGenerator ? LossInput.Generator : LossInput.Discriminator;
        if (networkChanges is [] || !term.Inputs.Contains(lent))
        {
            return;
        }

        var made = TrainsGenerator
            ? ((ModuleNetwork)Networks.Generator).ReadChanges(Networks.GeneratorStatistics!)
            : ((ModuleNetwork)Networks.Discriminator).ReadChanges(Networks.DiscriminatorStatistics!);
        foreach (var ofCall in networkChanges)
        {
            ofCall.Buffer.copy_(where(ofCall.Buffer.eq(0), made, ofCall.Buffer));
        }
    }

    private Tensor[] ListLeaves() =>
        Networks.ListLeaves(TrainsGenerator ? Networks.GeneratorParameters : Networks.DiscriminatorParameters);
}
