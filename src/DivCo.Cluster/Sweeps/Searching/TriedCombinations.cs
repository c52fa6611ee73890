using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The combinations of parameter values that a sweep has tried. Equal settings give equal weights, so the search tries each combination only
/// once. Values that a trial doesn't use don't count, so even a range of real numbers can lead to the same trial again.
/// </summary>
internal sealed class TriedCombinations
{
    private const int MostCompared = 20;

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

    /// <summary>Finds the combinations that the sweep has tried.</summary>
    public static TriedCombinations Find(CoordinatorState state) =>
        new(_caches.GetValue(state.Spec!, one => new Cache(one)), state.Trials);

    public bool Contains(Struct parameters) =>
        _all.Space.Locate(parameters.Fields) is { } point && _all.Read(_trials, tried => tried.Contains(point));

    /// <summary>Returns a random untried combination, preferably with listed values that few trials have. Null if none is found.</summary>
    public Struct? DrawUntried(Draws draws) =>
        _all.Read(_trials, tried =>
            _all.ListCandidates(draws)
                .Where(values => !tried.Contains(_all.Space.Locate(values)!))
                .Take(MostCompared)
                .OrderBy(_all.CountUses)
                .Select(values => new Struct { Fields = { values.ToDictionary() } })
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
        private readonly Dictionary<(string Path, Value Value), int> _uses = [];
        private int _count;
        private Struct? _last;
        private long _first;

        public SearchSpace Space { get; } = SweepSpace.Create(spec);

        /// <summary>Number of combinations in the search space that give different trials. Null if a sweep can't have that many trials.</summary>
        public long? Different { get; } = TrialCount.CountDifferent(spec);

        /// <summary>Returns all combinations, starting at a random one. For a space that is too large to enumerate, returns some random ones.</summary>
        public IEnumerable<IReadOnlyDictionary<string, Value>> ListCandidates(Draws draws)
        {
            if (Different is null)
            {
                return Enumerable.Range(0, MostDraws).Select(attempt => Space.DrawValues(draws, attempt));
            }

            var size = Space.Combinations;
            var first = (long)(draws.Uniform(0) * size);
            return from offset in Enumerable.Range(0, (int)size)
                let point = Space.Locate(Space.Combination((first + offset) % size))!
                select Space.ValuesAt(point.Coordinates);
        }

        /// <summary>Returns how often trials have had these values, added up over the parameters that list their values.</summary>
        public int CountUses(IReadOnlyDictionary<string, Value> values) =>
            values.Sum(one => _uses.GetValueOrDefault((one.Key, one.Value)));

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
                _uses.Clear();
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
                    foreach (var (path, value) in trial.Parameters.Fields.Where(one => IsListed(one.Key)))
                    {
                        _uses[(path, value)] = _uses.GetValueOrDefault((path, value)) + 1;
                    }
                }
            }
        }

        private bool IsListed(string path) => spec.Parameters[path].Values.Count > 0;

        /// <summary>Returns false for a trial with its own seed: the search may still try the same settings.</summary>
        private bool CountsAsTried(TrialRecord trial) =>
            trial.Repeats is null
            && trial.Parameters.Fields.Keys.All(path => Space.Dimensions.Any(dimension => dimension.Path == path));
    }
}
