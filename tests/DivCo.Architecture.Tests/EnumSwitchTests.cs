using Google.Protobuf.Reflection;
using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;
using Microsoft.CodeAnalysis.CSharp.Syntax;

namespace DivCo.Architecture.Tests;

/// <summary>
/// Tests that no switch silently takes a new member of one of our enums. The compiler only reports a missing member in an expression without a
/// discard arm.
/// </summary>
public sealed class EnumSwitchTests
{
    private static readonly ILookup<string, Type> _enums = ProductAssemblies
        .All.SelectMany(assembly => assembly.GetTypes())
        .Where(type => type.IsEnum)
        .ToLookup(type => type.Name);

    [Fact]
    [Trait("speed", "slow")]
    public void Each_switch_over_one_of_our_enums_names_all_members()
    {
        var faults =
            from file in Repository.Files("src")
            where file.EndsWith(".cs", StringComparison.Ordinal)
            let code = File.ReadAllText(Repository.PathOf(file))
            where code.Contains("switch", StringComparison.Ordinal)
            from fault in FindFaults(code)
            select $"{file}:{fault}";

        Assert.Equal("", string.Join('\n', faults));
    }

    [Theory]
    [InlineData("_ = form switch { AdversarialForm.Bce or AdversarialForm.Hinge => 1, _ => 2 };", "Lsgan")]
    [InlineData("switch (norm) { case Norm.None: case Norm.Batch when isLarge: default: break; }", "Instance")]
    [InlineData("_ = (isLarge, reduction) switch { (true, Reduction.Sum) => 1, _ => 2 };", "Mean")]
    [InlineData(
        "_ = part switch { SamplePart.Unspecified or SamplePart.Thumbnail or SamplePart.Rows => 1 };",
        "discard"
    )]
    [Trait("speed", "slow")]
    public void A_missing_arm_is_found(string code, string missing) =>
        Assert.Contains(missing, Assert.Single(FindFaults(code)), StringComparison.Ordinal);

    private static IEnumerable<string> FindFaults(string code) =>
        from node in CSharpSyntaxTree.ParseText(code).GetRoot().DescendantNodes()
        from members in ListPatterns(node).SelectMany(ListMembers).GroupBy(one => one.Type, one => one.Member)
        let fault = FindFault(node, members.Key, [.. members])
        where fault is not null
        select $"{node.GetLocation().GetLineSpan().StartLinePosition.Line + 1}: {fault}";

    private static string? FindFault(SyntaxNode node, string typeName, HashSet<string> named)
    {
        // Two enums may have the same name.
        if (_enums[typeName].FirstOrDefault(candidate => named.IsSubsetOf(candidate.GetEnumNames())) is not { } type)
        {
            return null;
        }

        if (type.GetEnumNames().Except(named).ToList() is [_, ..] missing)
        {
            return $"the switch over {typeName} doesn't name {string.Join(", ", missing)}";
        }

        var isOfProtocol = type.GetFields()
            .Any(field => field.IsDefined(typeof(OriginalNameAttribute), inherit: false));
        return
            isOfProtocol
            && node is SwitchExpressionSyntax { Arms: [.., not { Pattern: DiscardPatternSyntax, WhenClause: null }] }
            ? $"another release may send any number as {typeName}, so the switch needs a discard arm"
            : null;
    }

    private static IEnumerable<SyntaxNode> ListPatterns(SyntaxNode node) =>
        node switch
        {
            SwitchExpressionSyntax expression => expression.Arms.Select(arm => arm.Pattern),
            SwitchStatementSyntax statement => statement.Sections.SelectMany(section => section.Labels),
            _ => [],
        };

    /// <summary>Leaves out patterns of properties and the conditions after <c>when</c>, because those only ask for single members.</summary>
    private static IEnumerable<(string Type, string Member)> ListMembers(SyntaxNode pattern) =>
        from node in pattern.DescendantNodes(below => below is not (PropertyPatternClauseSyntax or WhenClauseSyntax))
        where node is MemberAccessExpressionSyntax or QualifiedNameSyntax
        let parts = node.ToString().Split('.')
        select (parts[^2], parts[^1]);
}
