using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The combinations of parameter values that a sweep has tried. Used if the search space has a finite number
/// of combinations. Equal settings give equal weights, so the search tries each combination only once.
/// </summary>
internal sealed class TriedCombinations
{
    private static readonly ConditionalWeakTable<SweepSpec, Cache> _caches = [];

    private readonly Cache _all;
    private readonly IReadOnlyList<TrialRecord> _trials;

    private TriedCombinations(Cache all, IReadOnlyList<TrialRecord> trials)
    {
        _all = all;
        _trials = trials;
    }

    /// <summary>Number of untried combinations. Null if the search space has more combinations than a sweep may have trials.</summary>
    public int? UntriedCount => _all.Read(_trials, tried => (int?)(_all.Different - tried.Count));

    public bool AreExhausted => UntriedCount <= 0;

    /// <summary>Position of the first untried combination in the search space. Null if there is none.</summary>
    public long? FirstUntried => AreExhausted ? null : _all.First(_trials);

    /// <summary>
    /// Finds the combinations that the sweep has tried. Null if the sweep may try a combination again, for example because a parameter comes
    /// from a range of real numbers.
    /// </summary>
    public static TriedCombinations? Find(CoordinatorState state)
    {
        var all = _caches.GetValue(state.Spec!, one => new Cache(one));
        return all.Space.Combinations == long.MaxValue ? null : new TriedCombinations(all, state.Trials);
    }

    public bool Contains(Struct parameters) =>
        _all.Space.Locate(parameters.Fields) is { } point && _all.Read(_trials, tried => tried.Contains(point));

    /// <summary>Returns a random untried combination. Null if none is found.</summary>
    public Struct? DrawUntried(Draws draws) =>
        _all.Read(_trials, tried =>
            _all.Numbers(draws)
                .Select(number => _all.Space.Locate(_all.Space.Combination(number))!)
                .Where(point => !tried.Contains(point))
                .Select(point => new Struct { Fields = { _all.Space.ValuesAt(point.Coordinates).ToDictionary() } })
                .FirstOrDefault()
        );

    /// <summary>
    /// Cache of the tried combinations. It reads each trial only once, so a decision takes as long with 100,000 trials as with 100.
    /// </summary>
    private sealed class Cache(SweepSpec spec)
    {
        /// <summary>Number of random combinations to try if the space is too large to enumerate.</summary>
        private const int MostDraws = 100;

        private readonly Lock _lock = new();
        private readonly HashSet<Point> _tried = [];
        private int _count;
        private Struct? _last;
        private long _first;

        public SearchSpace Space { get; } = SweepSpace.Create(spec);

        /// <summary>Number of combinations in the search space that give different trials. Null if a sweep can't have that many trials.</summary>
        public long? Different { get; } = TrialCount.CountDifferent(spec);

        /// <summary>
        /// Returns the positions of all combinations, starting at a random one. For
        /// a space that is too large to enumerate, returns some random positions.
        /// </summary>
        public IEnumerable<long> Numbers(Draws draws)
        {
            var size = Space.Combinations;
            if (Different is null)
            {
                return Enumerable.Range(0, MostDraws).Select(i => (long)(draws.Uniform(i) * size));
            }

            var first = (long)(draws.Uniform(0) * size);
            return Enumerable.Range(0, (int)size).Select(i => (first + i) % size);
        }

        public T Read<T>(IReadOnlyList<TrialRecord> trials, Func<HashSet<Point>, T> read)
        {
            lock (_lock)
            {
                Count(trials);
                return read(_tried);
            }
        }

        public long? First(IReadOnlyList<TrialRecord> trials) => Read(trials, tried =>
            {
                while (Different is not null && tried.Contains(Space.Locate(Space.Combination(_first))!))
                {
                    _first++;
                }

                return Different is null ? (long?)null : _first;
            });

        private void Count(IReadOnlyList<TrialRecord> trials)
        {
            // Start again from the first trial if the trials belong to another sweep with the same spec, or if the sweep was loaded again.
            if (_count > trials.Count || (_count > 0 && !ReferenceEquals(trials[_count - 1].Parameters, _last)))
            {
                _tried.Clear();
                _count = 0;
                _first = 0;
            }

            for (; _count < trials.Count; _count++)
            {
                var trial = trials[_count];
                _last = trial.Parameters;
                if (CountsAsTried(trial) && Space.Locate(trial.Parameters.Fields) is { } point)
                {
                    _tried.Add(point);
                }
            }
        }

        /// <summary>Returns false for a trial with its own seed: the search may still try the same settings.</summary>
        private bool CountsAsTried(TrialRecord trial) =>
            trial.Repeats is null
            && trial.Parameters.Fields.Keys.All(path => Space.Dimensions.Any(dimension => dimension.Path == path));
    }
}
