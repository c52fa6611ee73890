using System.Runtime.CompilerServices;

namespace DivCo.Tasks.Kernels;

/// <summary>
/// Moves the weights of some maps between their tensor [maps, channels, h, w] and a matrix for each tap of a phase.
/// </summary>
internal sealed unsafe class WeightMatrices
{
    private readonly ConvolutionPlan _plan;
    private readonly Team _team;
    private readonly bool _hasMapsAcross;

    /// <summary>Where the weights of the first map go. If the maps run down, only those of its first channel.</summary>
    private readonly nint[] _places;

    /// <param name="maps">The largest number of maps at a time.</param>
    /// <param name="hasMapsAcross">True for matrices [inputs, maps], and false for [maps, inputs].</param>
    public WeightMatrices(ConvolutionPlan plan, int maps, bool hasMapsAcross, Team team, Workspace workspace)
    {
        _plan = plan;
        _team = team;
        _hasMapsAcross = hasMapsAcross;

        var (rows, columns) = hasMapsAcross ? (plan.Inputs, maps) : (maps, plan.Inputs);
        var planes = plan.Taps * plan.Taps;
        Taps = workspace.Take(planes, rows, columns);
        _places = ListPlaces();

        // Phases may have taps that the kernel lacks. And leftovers behind a row could be subnormal numbers, with which some processors are slow.
        var hasGaps = planes * plan.Inputs > plan.Shape.KernelArea * plan.Shape.Channels;
        if (hasGaps || columns % Workspace.Line != 0)
        {
            Workspace.Clear(Taps.Start, planes * Taps.Plane);
        }
    }

    /// <summary>The sorted weights. With the direct method, they are the points too.</summary>
    public Planes Taps { get; }

    public void Read(float* weights, Part maps) => Copy(weights, maps, toTaps: true);

    public void Write(float* weights, Part maps) => Copy(weights, maps, toTaps: false);

    private void Copy(float* weights, Part maps, bool toTaps) => _team.Divide(Part.All(maps.Count), (_, own) =>
        {
            var (channels, area) = (_plan.Shape.Channels, _plan.Shape.KernelArea);
            var source = new Planes(weights, 0, (nint)channels * area).From(maps.Start + own.Start, 0);
            if (_hasMapsAcross)
            {
                Transposition.Copy(source, own.Count, Taps.From(0, own.Start).Start, _places, toTaps);
                return;
            }

            for (var map = 0; map < own.Count; map++)
            {
                var kernels = new Planes(source.From(map, 0).Start, 0, area);
                Transposition.Copy(kernels, channels, Taps.From(own.Start + map, 0).Start, _places, toTaps);
            }
        });

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private nint[] ListPlaces()
    {
        var shape = _plan.Shape;
        var area = shape.KernelArea;
        var inputStep = _hasMapsAcross ? Taps.Row : 1;
        var places = new nint[_hasMapsAcross ? shape.Channels * area : area];
        for (var tap = 0; tap < area; tap++)
        {
            var down = _plan.Down.FindTap(tap / shape.Across.Kernel);
            var across = _plan.Across.FindTap(tap % shape.Across.Kernel);
            var plane = (down.Place * _plan.Taps) + across.Place;
            var input = ((down.Phase * _plan.Across.Phases) + across.Phase) * shape.Channels;
            places[tap] = (plane * Taps.Plane) + (input * inputStep);
        }

        for (var weight = area; weight < places.Length; weight++)
        {
            places[weight] = places[weight - area] + inputStep;
        }

        return places;
    }
}
