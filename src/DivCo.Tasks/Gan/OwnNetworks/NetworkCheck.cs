using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;

namespace DivCo.Tasks.Gan;

/// <summary>The checks of a sweep's own networks before any trial starts.</summary>
public static class NetworkCheck
{
    /// <summary>Finds a sweep's classes, and checks their signatures and arguments. Runs none of their code, and needs no libtorch.</summary>
    /// <param name="spec">A spec without other errors.</param>
    /// <returns>The spec with <c>model.assembly</c>. The same spec if it has no own networks.</returns>
    /// <exception cref="TrainingConfigException">This process lacks a class or the spec's build, or a class doesn't fit.</exception>
    public static ResolvedSpec Resolve(ResolvedSpec spec)
    {
        if (OwnNetworkFields.ListClasses(spec.Complete) is not [_, ..] names)
        {
            return spec;
        }

        var assembly = NetworkFolder.Open(
            spec.Complete.Trial.Model is { HasAssembly: true } model ? model.Assembly : null,
            names
        );
        var classes = names.ConvertAll(one => new NetworkClass(
            assembly,
            NetworkRole.All.Single(role => role.Path == one.Path),
            one.Name
        ));
        RequireReached(spec.Complete, classes);
        var resolved = ResolvedSpec.Of(OwnNetworkFields.WithAssembly(spec.Given, assembly.Build));
        foreach (var config in ListConfigs(resolved))
        {
            // The number of classes isn't known before the images are read, but it has no effect on this check.
            long? count = config.Task == TaskKinds.ClassConditional ? 1 : null;
            NetworkClass
                .List(config.Model)
                .ToList()
                .ForEach(one => new ConstructorArguments(one, config, count).Create(device: null));
        }

        RequireKnownTerms(spec, resolved);

        return resolved;
    }

    /// <summary>Tries the networks of the <see cref="CheckedTrials"/>. Does nothing if this process lacks their build.</summary>
    /// <param name="spec">A result of <see cref="Resolve"/>.</param>
    /// <param name="locate">Returns a trial with the path at which its images are.</param>
    /// <exception cref="TrainingConfigException">A network can't be trained.</exception>
    /// <exception cref="Images.DatasetException">The classes of the data set can't be read.</exception>
    public static void Probe(ResolvedSpec spec, string? dataRoot, Func<TrainingConfig, TrainingConfig> locate)
    {
        foreach (var config in ListConfigs(spec).Where(config => NetworkFolder.FindLack(config.Model) is null))
        {
            var condition = DatasetCatalog.GetConditionShape(locate(config), dataRoot);
            if (config.Scheme == StepScheme.WholeBatches && OwnNetworkFields.AreSet(config.Spec))
            {
                FirstSteps.Try(config, condition);
                continue;
            }

            foreach (var network in NetworkClass.List(config.Model))
            {
                ModuleProbe.Run(new(network, config, condition));
            }
        }
    }

    private static IEnumerable<TrainingConfig> ListConfigs(ResolvedSpec spec) =>
        CheckedTrials.Select(spec).Select(TrainingConfig.Parse);

    /// <summary>Refuses settings that none of the user's own loss terms would use.</summary>
    /// <param name="asked">The spec before it has got its assembly.</param>
    private static void RequireKnownTerms(ResolvedSpec asked, ResolvedSpec resolved)
    {
        var terms = ListConfigs(resolved).SelectMany(config => LossMethod.List(config.Model)).ToList();
        var space = new FieldValues(resolved.Complete);
        var paths = ParameterPath.In(resolved.Complete).Where(path => path.Split('.')[0] == LossSettings.Group);
        foreach (var path in paths.Where(space.IsSet))
        {
            var term = terms.Find(one => one.Name == ParameterPath.NameIn(path))
                ?? throw new TrainingConfigException(
                    $"{space.FieldOf(path)}: your class has no such term; use one of {string.Join(", ", terms.Select(one => one.Name).Distinct())}."
                );
            if (term.IsAdversarial && path.EndsWith(".every", StringComparison.Ordinal))
            {
                throw new TrainingConfigException(
                    $"{space.FieldOf(path)}: each update needs its adversarial loss; remove this field."
                );
            }
        }

        // A spec that has its assembly may be a stored one, which has all defaults.
        var setsForm = new FieldValues(asked.Given).IsSet("adversarial") && !asked.Complete.Trial.Model.HasAssembly;
        if (
            setsForm
            && ListConfigs(resolved).All(config => LossMethod.List(config.Model).Exists(term => term.IsAdversarial))
        )
        {
            throw new TrainingConfigException(
                $"{space.FieldOf("adversarial")}: isn't used, because your class in {OwnNetworkFields.Losses} replaces the adversarial loss; remove it."
            );
        }
    }

    private static void RequireReached(SweepSpec spec, List<NetworkClass> classes)
    {
        var parameters = classes
            .SelectMany(one => one.Constructor.GetParameters())
            .Select(one => one.Name!)
            .Distinct()
            .ToList();
        foreach (var path in ParameterPath.In(spec).Where(ArgumentValue.IsAt))
        {
            var name = ParameterPath.NameIn(path)!;
            var reached = classes.SelectMany(network => ConstructorArguments.ListReached(network, name)).ToList();
            if (reached is [])
            {
                throw new TrainingConfigException(
                    $"{new FieldValues(spec).FieldOf(path)}: no constructor of your networks has this parameter; they have {CountText.List(parameters, most: 20)}. "
                        + "For only one network, write generator.NAME or discriminator.NAME."
                );
            }

            // The other checks only try the ends of a range, which may be whole.
            if (
                reached.Exists(ConstructorArguments.IsWhole)
                && spec.Parameters.TryGetValue(path, out var drawn)
                && DrawsFractions(drawn)
            )
            {
                throw new TrainingConfigException(
                    $"{new FieldValues(spec).FieldOf(path)}: {drawn.Distribution} draws fractions, but your constructor takes a whole number; "
                        + $"use {Distributions.IntUniform} or {Distributions.IntLogUniform}."
                );
            }
        }
    }

    private static bool DrawsFractions(ParameterSpec drawn)
    {
        var hasWholeSteps = drawn.Step > 0 && double.IsInteger(drawn.Step);
        return drawn.Values.Count == 0 && !Distributions.IsWhole(drawn.Distribution) && !hasWholeSteps;
    }
}
